/**
 * Sends the writes and the large requests of a connection one after another. A server runs a request
 * once it is complete, so writes keep their order at any size.
 *
 * The requests behind the one that is being sent open their streams and announce their lengths, in
 * order. A server with a memory limit admits them in that order, so none waits a round trip for its
 * window, and none holds the memory that an earlier one waits for.
 */
import { debugAssert } from '@quorate/base';
import type { Sender } from '../sender.ts';
import type { ClientCall } from './client-call.ts';

export class UploadQueue {
  readonly #sender: Sender;
  readonly #openMax: number;
  readonly #tryBegin: (call: ClientCall) => boolean;
  /** The calls that have been announced, in order. The first one is being sent. */
  readonly #announced = new Set<ClientCall>();
  /** The calls behind those, in order. Only the first can have a stream. */
  readonly #queued = new Set<ClientCall>();
  /** The stream window for which the calls have been announced. */
  #windowBytes = 0;
  /** The stream of the call that left `#queued` last. */
  #announcedId = 0;

  /** `tryBegin` assigns a stream to a call, or returns false if the connection has none to spare. */
  constructor(sender: Sender, openMax: number, tryBegin: (call: ClientCall) => boolean) {
    this.#sender = sender;
    this.#openMax = openMax;
    this.#tryBegin = tryBegin;
  }

  get size(): number {
    return this.#announced.size + this.#queued.size;
  }

  /** The calls that have no stream yet. */
  get unopened(): ClientCall[] {
    return [...this.#queued].filter(({ id }) => id === 0);
  }

  add(call: ClientCall): void {
    if (this.size === 0 && !call.exceedsWindow && this.#tryBegin(call)) {
      call.sendRequest();
      if (!call.localClosed) this.#announced.add(call);
      return;
    }
    this.#queued.add(call);
    if (this.#queued.size === 1) this.advance();
  }

  /** Removes a call that has ended. */
  delete(call: ClientCall): void {
    if (!this.#announced.delete(call)) this.#queued.delete(call);
  }

  /** Sends as much as flow control allows. */
  advance(): void {
    this.#sendAnnounced();
    const { streamWindow } = this.#sender;
    // With a smaller window, more of the requests have to announce their lengths.
    if (streamWindow !== this.#windowBytes && ![...this.#announced].every((call) => call.announce())) return;
    this.#windowBytes = streamWindow;
    for (const call of this.#queued) {
      if (this.#announced.size >= this.#openMax || (call.id === 0 && !this.#tryBegin(call)) || !call.announce()) return;
      debugAssert(call.id > this.#announcedId, 'write overtakes an earlier one');
      this.#announcedId = call.id;
      this.#queued.delete(call);
      this.#announced.add(call);
      if (this.#announced.size === 1) this.#sendAnnounced();
    }
  }

  #sendAnnounced(): void {
    for (const call of this.#announced) {
      call.sendRequest();
      if (!call.localClosed) return;
      this.#announced.delete(call);
    }
  }
}
