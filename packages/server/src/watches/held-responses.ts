/**
 * Holds back the responses of a watch stream until they fit the byte budget. They stay unencoded,
 * so streams that wait for the same events share their memory.
 */
import { Fifo } from '@quorate/base';
import { Status } from '@quorate/proto';
import { type ByteBudget, Reservation, type ResponseMemory, StatusError } from '@quorate/rpc';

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

/** The events that the held responses of all streams refer to. Each is counted once. */
export class HeldEvents {
  readonly #references = new Map<Buffer, number>();
  #reservation: Reservation | undefined;

  /** Adds or removes a reference to each event, and returns the change in memory. */
  count(events: readonly Buffer[], change: 1 | -1, budget: ByteBudget): number {
    let bytes = 0;
    for (const event of events) {
      const before = this.#references.get(event) ?? 0;
      if (before + change === 0) this.#references.delete(event);
      else this.#references.set(event, before + change);
      if (before === 0 || before + change === 0) bytes += change * event.length;
    }
    this.#reservation ??= new Reservation(budget.responses.queue);
    this.#reservation.resize(this.#reservation.bytes + bytes);
    return bytes;
  }
}

export class HeldResponses {
  readonly #memory: ResponseMemory;
  readonly #events: HeldEvents;
  readonly #stream: HeldStream;
  readonly #held = new Fifo<Held>();

  constructor(memory: ResponseMemory, events: HeldEvents, stream: HeldStream) {
    this.#memory = memory;
    this.#events = events;
    this.#stream = stream;
  }

  get isEmpty(): boolean {
    return this.#held.length === 0;
  }

  /** Reserves a response with `events`. Returns false if it has to be held instead. */
  tryReserve(events: readonly Buffer[]): boolean {
    return this.isEmpty && this.#memory.tryReserve(sizeOf(events));
  }

  /** Holds a response, or fails the stream at the hard limit. Its client then resumes the watch. */
  hold(events: readonly Buffer[], encode: () => Buffer): void {
    const { budget } = this.#memory.account;
    this.#held.push({ events, encode });
    const addedBytes = this.#events.count(events, 1, budget);
    if (addedBytes > 0 && budget.responseHeadroomBytes < 0) this.#stream.fail(overloaded());
    else if (this.#held.length === 1) this.#wait();
  }

  /** Drops the responses of a closed stream. */
  discard(): void {
    this.#memory.release();
    while (!this.isEmpty) this.#shift();
  }

  #wait(): void {
    this.#memory.reserve(sizeOf(this.#held.peek()!.events), () => {
      this.#stream.send(this.#shift().encode());
      if (this.isEmpty) this.#stream.released();
      else this.#wait();
    });
  }

  #shift(): Held {
    const held = this.#held.shift()!;
    this.#events.count(held.events, -1, this.#memory.account.budget);
    return held;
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
