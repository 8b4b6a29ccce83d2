/**
 * Tells members of kvd 0.1.0 that the cluster needs a later version. They know no such refusal, so
 * it goes into texts that they print. One with data logs why a stream ended that had been accepted;
 * one that joins prints the list of members that does not fit its flags. (One that goes back to
 * 0.1.0 prints the format of its store: refuseOldMembers in package backend.)
 */
import { firstVersion } from '@quorate/apply';
import type { Clock, Timer } from '@quorate/base';
import { type Batch, type Hello, PeerMember } from '@quorate/proto';
import type { ServerStream, StatusError } from '@quorate/rpc';

/** Milliseconds from one line in its log to the next. */
const againMs = 10_000;

/** Streams that were accepted to be ended with the reason why not. */
export class Dismissals {
  readonly #clock: Clock;
  readonly #timers = new Map<ServerStream<Batch>, Timer>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Ends `stream`, on which our hello was sent; what comes on it meanwhile is not to be read. */
  add(stream: ServerStream<Batch>, reason: StatusError): void {
    const end = (): void => {
      this.#timers.delete(stream);
      stream.fail(reason);
    };
    this.#timers.set(stream, this.#clock.after(againMs, end));
  }

  /** The stream ended by itself. */
  delete(stream: ServerStream<Batch>): void {
    this.#timers.get(stream)?.cancel();
    this.#timers.delete(stream);
  }

  stop(): void {
    for (const stream of [...this.#timers.keys()]) this.delete(stream);
  }
}

/** Whether a member of kvd 0.1.0 speaks: it says no version. */
export function isFirstRelease(hello: Hello | undefined): boolean {
  return hello === undefined || hello.program === '';
}

/** A note for the operator of `asker`, as an entry in the list of members. */
export function noteFor(asker: Hello | undefined, neededVersion: string): PeerMember[] {
  if (neededVersion === firstVersion || !isFirstRelease(asker)) return [];
  return [PeerMember.create({ name: `this cluster needs kvd ${neededVersion} or later, upgrade this member` })];
}
