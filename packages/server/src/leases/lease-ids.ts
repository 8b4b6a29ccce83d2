/** Chooses the IDs of new leases. */
import { type LeaseId, noLease, type Random, randomId } from '@quorate/base';
import { deadlineOf, idWithDeadline, type Lessor, serialCount } from '@quorate/lease';

/** Generated lease IDs are positive, as in etcd. */
const idBits = 63;
/** Number of serial numbers that are tried before a second counts as full. */
const attemptsMax = 16;

export class LeaseIds {
  readonly #random: Random;
  /** Counting keeps this member's pending grants apart. Those of two members can still collide. */
  #serial: number | undefined;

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

  /** Returns an unused ID whose deadline is `ttl` seconds after `wallMs`, or an ordinary one if there is none. */
  withDeadline(leases: Pick<Lessor, 'has'>, ttl: number, wallMs: number): LeaseId {
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const previous = attempt === 0 ? this.#serial : undefined;
      this.#serial = previous === undefined ? this.#random.below(serialCount) : (previous + 1) % serialCount;
      const id = idWithDeadline(wallMs, ttl, this.#serial);
      if (id !== undefined && !leases.has(id)) return id;
    }
    return this.ordinary(leases, ttl);
  }
}
