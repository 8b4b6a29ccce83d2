/**
 * Checks the deadlines that the holders of a group's roles give to their guards and functions. An
 * overlap needs a program that is slow to stop at the wrong moment, but a wrong deadline always shows.
 */
import type { Fail } from './conditions.ts';
import type { SafetyChecks } from './safety-checks.ts';
import type { StoredGroup, Term } from './stored-group.ts';

/** Returns an upper bound on the time until a lease expires, or undefined if none is known. */
export type LeaseTimeLeft = (lease: bigint) => number | undefined;

interface Promised {
  /** The latest deadline of a term, in simulated time. */
  readonly untilMs: number;
  readonly slackMs: number;
}

/** The clocks of two hosts differ by up to 2%. */
const drift = 0.025;

export class DeadlineChecks {
  readonly #group: StoredGroup;
  readonly #safety: SafetyChecks;
  readonly #fail: Fail;
  /** The terms that have no successor yet. */
  readonly #promised = new Map<Term, Promised>();

  constructor(group: StoredGroup, safety: SafetyChecks, fail: Fail) {
    this.#group = group;
    this.#safety = safety;
    this.#fail = fail;
  }

  /** Records that the holder of `token` counts on its role for another `leftMs`. */
  promised(token: number, nowMs: number, leftMs: number): void {
    const term = this.#group.terms.get(token);
    if (term === undefined || leftMs <= 0) return;
    const untilMs = nowMs + leftMs;
    // The holder has measured a whole TTL with its own clock, however little of it is left.
    const slackMs = drift * Math.max(leftMs, this.#group.longestDelay * 1_000);
    if (untilMs > (this.#promised.get(term)?.untilMs ?? 0)) this.#promised.set(term, { untilMs, slackMs });
  }

  /** Call after every revision, and regularly in between. */
  check(nowMs: number, leaseLeftMs: LeaseTimeLeft): void {
    for (const [term, { untilMs, slackMs }] of this.#promised) {
      const { name, token, slot, lease } = term;
      const latest = this.#group.slots[slot]!.latest!;
      const leftMs = untilMs - slackMs - nowMs;
      if (latest !== term) {
        this.#promised.delete(term);
        if (latest.acquiredMs < untilMs - slackMs && this.#isBinding(term, latest))
          this.#fail(`${latest.name} takes over before the deadline of ${name} with token ${token}`);
      } else if (term.endedMs === undefined && leftMs > (leaseLeftMs(lease) ?? leftMs)) {
        this.#fail(`${name} with token ${token} counts on ${Math.round(leftMs)} ms, but its lease can expire sooner`);
      }
    }
  }

  /** A holder whose program has stopped may release its role, or revoke its own lease. */
  #isBinding(term: Term, successor: Term): boolean {
    const { instances, revoked } = this.#safety;
    if (term.releasedMs !== undefined || this.#safety.isUnprotected(term, successor)) return false;
    return revoked.has(term.lease) || instances.get(term.token)?.isRunning === true;
  }
}
