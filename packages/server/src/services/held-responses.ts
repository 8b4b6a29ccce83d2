/**
 * Holds back the responses of a watch stream until they fit the byte budget. They stay unencoded,
 * so streams that wait for the same events share their memory.
 */
import { Fifo } from '@quorate/base';
import { Status } from '@quorate/proto';
import { type Share, StatusError, type Waiter } from '@quorate/rpc';

/** The stream that the responses belong to. */
export interface HeldStream {
  send(response: Buffer): void;
  /** Called when the last held response has been sent. */
  released(): void;
  fail(error: unknown): void;
}

interface Held {
  readonly events: readonly Buffer[];
  readonly encode: () => Buffer;
}

/** The number of held responses that refer to each event. Only the first one counts its size. */
export type HeldEvents = Map<Buffer, number>;

export class HeldResponses {
  readonly #share: Share;
  readonly #events: HeldEvents;
  readonly #stream: HeldStream;
  readonly #held = new Fifo<Held>();
  #waiter: Waiter | undefined;

  constructor(share: Share, events: HeldEvents, stream: HeldStream) {
    this.#share = share;
    this.#events = events;
    this.#stream = stream;
  }

  get isEmpty(): boolean {
    return this.#held.length === 0;
  }

  /** Returns whether a response with `events` has to be held. */
  mustHold(events: readonly Buffer[]): boolean {
    return !this.isEmpty || (events.length > 0 && !this.#share.admits(sizeOf(events)));
  }

  /** Holds a response, or fails the stream at the hard limit. Its client then resumes the watch. */
  hold(events: readonly Buffer[], encode: () => Buffer): void {
    this.#held.push({ events, encode });
    const addedBytes = this.#count(events, 1);
    if (addedBytes > 0 && this.#share.pool.headroomBytes < 0) this.#stream.fail(overloaded());
    else if (this.#held.length === 1) this.#wait();
  }

  /** Drops the responses of a closed stream. */
  discard(): void {
    if (this.#waiter !== undefined) this.#share.cancel(this.#waiter);
    for (let held = this.#held.shift(); held !== undefined; held = this.#held.shift()) this.#count(held.events, -1);
  }

  #wait(): void {
    const bytes = sizeOf(this.#held.peek()!.events);
    const start = (): void => {
      const { events, encode } = this.#held.shift()!;
      this.#share.add(-bytes);
      this.#count(events, -1);
      this.#stream.send(encode());
      if (this.isEmpty) this.#stream.released();
      else this.#wait();
    };
    this.#waiter = { bytes, queuedBytes: 0, start, fail: () => this.#stream.fail(overloaded()) };
    this.#share.wait(this.#waiter);
  }

  /** Adds or removes a reference to each event, and returns the change in memory. */
  #count(events: readonly Buffer[], change: 1 | -1): number {
    let bytes = 0;
    for (const event of events) {
      const before = this.#events.get(event) ?? 0;
      if (before + change === 0) this.#events.delete(event);
      else this.#events.set(event, before + change);
      if (before === 0 || before + change === 0) bytes += change * event.length;
    }
    this.#share.pool.queuedBytes += bytes;
    return bytes;
  }
}

function sizeOf(events: readonly Buffer[]): number {
  let bytes = 0;
  for (const event of events) bytes += event.length;
  return bytes;
}

/** Clients resume a watch only after UNAVAILABLE. */
function overloaded(): StatusError {
  return new StatusError(Status.UNAVAILABLE, 'quorate: too many unsent watch events for the memory limit');
}
