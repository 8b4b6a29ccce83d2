/** Chooses the IDs of new leases. */
import { type LeaseId, noLease, type Random, randomId } from '@quorate/base';
import { deadlineOf, idWithDeadline, type Lessor, serialCount } from '@quorate/lease';

/** Generated lease IDs are positive, as in etcd. */
const idBits = 63;
/** Number of IDs that are tried before a lease gets no deadline. */
const attemptsMax = 64;
/** Number of used IDs after which the next are taken from an earlier second. */
const attemptsPerSecond = 2;

export interface Grant {
  readonly id: LeaseId;
  readonly ttl: number;
}

export class LeaseIds {
  readonly #random: Random;
  /** Counting keeps this member's pending grants apart. Those of two members can still collide. */
  #serial: number | undefined;
  /** The second of the latest grant with a deadline, and the number of grants in it. */
  #recent = { second: 0, count: 0 };

  constructor(random: Random) {
    this.#random = random;
  }

  /** Returns an unused ID without a deadline. */
  ordinary(leases: Pick<Lessor, 'has'>, ttl: number): LeaseId {
    for (;;) {
      const id = BigInt.asUintN(idBits, randomId(this.#random));
      if (id !== noLease && !leases.has(id) && deadlineOf(id, ttl) === undefined) return id;
    }
  }

  /**
   * Returns a grant with an unused ID whose deadline is `ttl` seconds after `wallMs`, or an ordinary
   * one if there is none. When a second runs out of IDs, an earlier second with a longer TTL has
   * other IDs for the same deadline.
   */
  withDeadline(leases: Pick<Lessor, 'has'>, ttl: number, wallMs: number): Grant {
    const second = Math.ceil(wallMs / 1_000);
    if (second !== this.#recent.second) this.#recent = { second, count: 0 };
    const fullSeconds = Math.floor(this.#recent.count++ / serialCount);
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const previous = attempt === 0 ? this.#serial : undefined;
      this.#serial = previous === undefined ? this.#random.below(serialCount) : (previous + 1) % serialCount;
      const backdated = fullSeconds + Math.floor(attempt / attemptsPerSecond);
      const id = idWithDeadline(wallMs - backdated * 1_000, ttl + backdated, this.#serial);
      if (id === undefined) break;
      if (!leases.has(id)) return { id, ttl: ttl + backdated };
    }
    return { id: this.ordinary(leases, ttl), ttl };
  }
}
