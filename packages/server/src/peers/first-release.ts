/**
 * Tells kvd 0.1.0 members that the cluster needs a later version. That release does not understand
 * this rejection, so the reason is placed in text that it prints anyway: a member with data logs
 * why an accepted stream failed, and a joining member prints the member list that does not match
 * its flags. The backend package handles a member that is rolled back to 0.1.0.
 */
import { firstVersion } from '@quorate/apply';
import type { Clock, Timer } from '@quorate/base';
import { type Batch, type Hello, PeerMember } from '@quorate/proto';
import type { ServerStream, StatusError } from '@quorate/rpc';

/** Delay before the stream is failed, which limits how often the old member logs the reason. */
const logIntervalMs = 10_000;

/** Streams that were accepted only so that they can be failed with the rejection reason. */
export class DeferredRejections {
  readonly #clock: Clock;
  readonly #timers = new Map<ServerStream<Batch>, Timer>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Schedules `stream` to fail. The caller has sent its hello and must ignore incoming messages.
   */
  add(stream: ServerStream<Batch>, reason: StatusError): void {
    const end = (): void => {
      this.#timers.delete(stream);
      stream.fail(reason);
    };
    this.#timers.set(stream, this.#clock.after(logIntervalMs, end));
  }

  /** Forgets a stream that has already closed. */
  delete(stream: ServerStream<Batch>): void {
    this.#timers.get(stream)?.cancel();
    this.#timers.delete(stream);
  }

  stop(): void {
    for (const stream of [...this.#timers.keys()]) this.delete(stream);
  }
}

/** Whether the hello is from kvd 0.1.0, which reports no version. */
export function isFirstRelease(hello: Hello | undefined): boolean {
  return hello === undefined || hello.program === '';
}

/** Returns a pseudo-member whose name tells the operator of a 0.1.0 member to upgrade. */
export function noteFor(caller: Hello | undefined, neededVersion: string): PeerMember[] {
  if (neededVersion === firstVersion || !isFirstRelease(caller)) return [];
  return [PeerMember.create({ name: `this cluster needs kvd ${neededVersion} or later, upgrade this member` })];
}
