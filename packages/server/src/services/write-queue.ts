/** Starts embedded writes in order, and holds them back while the member would reject them. */
import { type Clock, Fifo, microtask, type Timer } from '@quorate/base';
import type { ChannelCall } from './channel-calls.ts';

/** Maximum writes in flight. A member rejects proposals when it is 5,000 entries behind. */
export const writesInFlightMax = 4_000;

/** How often waiting writes check whether a backlogged member accepts them again. */
const backlogPollMs = 5;

export class WriteQueue {
  readonly #clock: Clock;
  readonly #member: { readonly isBacklogged: boolean } | undefined;
  /** It needs no limit, because the callers hold the memory of these writes anyway. */
  readonly #queued = new Fifo<{ readonly call: ChannelCall; readonly request: Buffer }>();
  #writesInFlight = 0;
  #poll: Timer | undefined;

  constructor(clock: Clock, member: { readonly isBacklogged: boolean } | undefined) {
    this.#clock = clock;
    this.#member = member;
  }

  add(call: ChannelCall, request: Buffer): void {
    if (this.#queued.length === 0 && this.#accepts()) {
      this.#start(call, request);
      return;
    }
    this.#queued.push({ call, request });
    this.#pollIfIdle();
  }

  /** Forgets the waiting writes. */
  stop(): void {
    this.#poll?.cancel();
    while (this.#queued.length > 0) this.#queued.shift();
  }

  #accepts(): boolean {
    return this.#writesInFlight < writesInFlightMax && this.#member?.isBacklogged !== true;
  }

  #start(call: ChannelCall, request: Buffer): void {
    this.#writesInFlight++;
    call.onClose = this.#written;
    call.receive(request);
  }

  readonly #written = (): void => {
    this.#writesInFlight--;
    // A write finishes while its entry is being applied, which is no time to propose the next one.
    if (this.#queued.length > 0) microtask(this.#startQueued);
  };

  readonly #startQueued = (): void => {
    for (let next = this.#queued.peek(); next !== undefined; next = this.#queued.peek()) {
      if (!next.call.isOver && !this.#accepts()) break;
      this.#queued.shift();
      if (!next.call.isOver) this.#start(next.call, next.request);
    }
    this.#pollIfIdle();
  };

  /** With no write in flight, no completion starts the next one. */
  #pollIfIdle(): void {
    if (this.#writesInFlight > 0 || this.#queued.length === 0) return;
    this.#poll ??= this.#clock.after(backlogPollMs, () => {
      this.#poll = undefined;
      this.#startQueued();
    });
  }
}
