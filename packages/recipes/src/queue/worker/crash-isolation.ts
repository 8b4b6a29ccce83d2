/**
 * Keeps a job that crashes its process from using up the attempts of the jobs that ran alongside it.
 *
 * A crash does not show which job caused it, and the jobs that it interrupted are retried at about
 * the same time. Each of them is a suspect until its handler returns or throws. Suspects share a
 * process until crashes have used up half of their attempts, and then take turns.
 */
import type { Clock } from '@quorate/base';
import type { ValueSpace } from '@quorate/client';
import { callerAccess } from '@quorate/client/internal';
import type { StoredJob } from '../stored-job.ts';

type Attempts = Pick<StoredJob<unknown>, 'attempts' | 'failed' | 'error'>;

interface Turn {
  readonly isIsolated: boolean;
  readonly expiresAtMs: number;
}

/** Turns expire, because a handler may hang, run for hours, or wait for a suspect that its turn keeps out. */
const turnMsPerCrash = 60_000;
const deferralMinMs = 1_000;
/** Deferred jobs become due this far apart, so that their rate of writes does not grow with their number. */
const deferralSpacingMs = 100;
const isolationsByHandle = new WeakMap<object, CrashIsolation>();

/** Returns the number of consecutive attempts, up to the latest, whose worker died. */
export function crashCountOf({ error }: Attempts): number {
  return Number.isInteger(error?.crashes) ? error!.crashes! : 0;
}

export function isSuspect(job: Attempts): boolean {
  return crashCountOf(job) > 0;
}

/** Returns the job without the evidence that makes it a suspect. */
export function exonerated<Job extends Attempts>(job: Job): Job {
  return isSuspect(job) ? { ...job, error: { ...job.error, crashes: undefined } } : job;
}

/** Invariant: an isolated suspect shares its turn with no other suspect on the same handle. */
export class CrashIsolation {
  readonly #clock: Clock;
  readonly #turns = new Set<Turn>();
  #deferredUntilMs = Number.NEGATIVE_INFINITY;

  /** A crash interrupts the jobs of all queues, so the workers of a handle and its namespaces share one object. */
  static of(db: ValueSpace): CrashIsolation {
    const { root } = callerAccess.scopeOf(db);
    const isolation = isolationsByHandle.get(root) ?? new CrashIsolation(db.clock);
    isolationsByHandle.set(root, isolation);
    return isolation;
  }

  private constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the function that ends the suspect's turn, or undefined if it cannot run now. */
  tryEnter(suspect: Attempts): (() => void) | undefined {
    const nowMs = this.#clock.nowMs();
    const crashCount = crashCountOf(suspect);
    // This includes every last attempt.
    const isIsolated = crashCount >= suspect.attempts - suspect.failed;
    // The first turn that has not expired decides, because an isolated one is the only such turn.
    for (const other of this.#turns) {
      if (other.expiresAtMs <= nowMs) this.#turns.delete(other);
      else if (isIsolated || other.isIsolated) return undefined;
      else break;
    }
    const turn = { isIsolated, expiresAtMs: nowMs + crashCount * turnMsPerCrash };
    this.#turns.add(turn);
    return () => void this.#turns.delete(turn);
  }

  /** Returns the delay for a suspect that cannot run now. */
  nextDeferralMs(): number {
    const nowMs = this.#clock.nowMs();
    this.#deferredUntilMs = Math.max(nowMs + deferralMinMs, this.#deferredUntilMs + deferralSpacingMs);
    return this.#deferredUntilMs - nowMs;
  }
}
