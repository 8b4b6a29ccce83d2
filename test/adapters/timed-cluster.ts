/** A fake cluster whose leases expire, on a virtual clock that the libraries see through `Date`. */
import type { Timer } from '@quorate/base';
import { MiniCluster } from '@quorate/client/testing';
import { KvError } from '@quorate/proto';
import { afterEach, beforeEach, vi } from 'vitest';

/** etcd's MaxLeaseTTL, in seconds. */
const leaseTtlMax = 9_000_000_000;

/** Fakes `Date` in each test of the calling file. */
export function useFakeDate(): void {
  beforeEach(() => void vi.useFakeTimers({ toFake: ['Date'] }));
  afterEach(() => void vi.useRealTimers());
}

export class TimedCluster extends MiniCluster {
  constructor() {
    super();
    this.onGrant = (lease, ttl) => {
      if (ttl > leaseTtlMax) throw new KvError('leaseTtlTooLarge');
      this.after(ttl, () => this.endLease(lease));
    };
    this.wait(0);
  }

  /** Calls `expire` in the first millisecond after a TTL in seconds. */
  after(ttl: number, expire: () => void): Timer {
    return this.clock.after(ttl * 1_000 + 1, expire);
  }

  /** Advances both clocks, and expires the leases that are due. */
  wait(ms: number): void {
    this.clock.advance(ms);
    vi.setSystemTime(this.clock.wallMs());
  }
}
