/** Grants and keeps alive the lease to which a member's key and role are attached. */

import type { KeepAlive, Limits, Space } from '@quorate/client';
import { retryCleanup } from './retry-cleanup.ts';

export interface MemberLeaseEvents {
  readonly onRenewed: () => void;
  /** Receives the error of a failed renewal, and undefined after recovery. */
  readonly onProblem: (problem: unknown) => void;
}

const revokeMaxMs = 5_000;

export class MemberLease {
  /** The requested TTL in seconds. The server may grant more. */
  readonly ttl: number;
  readonly #space: Space;
  readonly #keepAlive: KeepAlive;

  private constructor(space: Space, ttl: number, keepAlive: KeepAlive) {
    this.#space = space;
    this.ttl = ttl;
    this.#keepAlive = keepAlive;
  }

  static async grant(space: Space, ttl: number, events: MemberLeaseEvents, limits: Limits): Promise<MemberLease> {
    const sentMs = space.clock.nowMs();
    const granted = await space.lease.grant(ttl, {}, limits);
    const validUntilMs = sentMs + granted.ttl * 1_000;
    const keepAlive = space.lease.keepAlive(granted.id, { validUntilMs, onProblem: events.onProblem });
    void follow(keepAlive, events.onRenewed);
    return new MemberLease(space, ttl, keepAlive);
  }

  get id(): bigint {
    return this.#keepAlive.id;
  }

  /** The earliest time at which the lease can expire. */
  get deadlineMs(): number {
    // Always set, because grant() passes an initial value.
    return this.#keepAlive.validUntilMs!;
  }

  /** Aborts when the lease has expired or may have. */
  get lost(): AbortSignal {
    return this.#keepAlive.lost;
  }

  /** Stops renewing and revokes the lease, with retries in the background. Never rejects. */
  end(): Promise<void> {
    this.#keepAlive.stop();
    return retryCleanup(this.#space.clock, this.ttl, () => this.#revoke());
  }

  #revoke(): Promise<unknown> {
    return this.#space.lease.revoke(this.id, { timeoutMs: revokeMaxMs, retry: 'always' });
  }
}

/** Reports each renewal. Errors are reported through the `lost` signal instead. */
async function follow(keepAlive: KeepAlive, onRenewed: () => void): Promise<void> {
  const responses = keepAlive[Symbol.asyncIterator]();
  const isOver = (): Promise<boolean> =>
    responses.next().then(
      ({ done }) => done === true,
      () => true,
    );
  while (!(await isOver())) onRenewed();
}
