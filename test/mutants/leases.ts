/** Faults of leases: some end too early or twice, others never. */
import { faultsIn, type Mutant } from './mutant.ts';

const lessorTest = 'packages/lease/src/lessor.test.ts';
const renewalsTest = 'packages/server/src/leases/renewals.test.ts';

export const leases: readonly Mutant[] = [
  ...faultsIn('packages/lease/src/lease-expiry.ts', lessorTest, [
    {
      id: 'no-time-after-election',
      fault: 'A new leader ends leases that could not be renewed while there was none.',
      from: 'return Math.max(expiryMs, atMs) + extendMs;',
      to: 'return expiryMs;',
    },
    {
      id: 'each-leader-begins-anew',
      fault: 'Each change of leaders gives a lease its whole time again, and it never ends.',
      from: 'lease.remainingTtl === 0 ? atMs + lease.ttl * 1000 : ',
      to: 'lease.remainingTtl >= 0 ? atMs + lease.ttl * 1000 : ',
    },
    {
      id: 'former-countdown-counts',
      fault: 'A member that leads again goes by the ends it knew in its former term, and never proposes them.',
      from: 'return this.isRunning && lease.epoch === this.#epoch;',
      to: 'return this.isRunning && lease.epoch > 0;',
    },
    {
      id: 'end-proposed-once',
      fault: 'When the proposal to end a lease is lost, the lease lives for ever.',
      from: 'this.#running.set(first, nowMs + Math.max(againMs, 1));',
      to: 'first.queue?.delete(first);',
    },
    {
      id: 'shorter-rest-of-a-checkpoint-ignored',
      fault: 'A new leader ignores a checkpoint that it applies after its election.',
      from: 'else if (!isOwn) this.#expireAt(',
      to: 'else if (isOwn && lease.ttl < 0) this.#expireAt(',
    },
  ]),
  ...faultsIn('packages/lease/src/lessor.ts', lessorTest, [
    {
      id: 'ended-lease-renewed',
      fault: 'A lease is renewed whose end is decided, and its owner believes in it.',
      from: "if (this.#expiry.leftMs(lease) <= 0) return { is: 'expired' };",
      to: '',
    },
    {
      id: 'checkpoint-stands-after-renewal',
      fault: 'A renewal leaves the checkpoint as it was, and the next leader ends the lease too early.',
      from: 'const isCheckpointed = lease.remainingTtl > 0 || lease.proposedMs !== undefined;',
      to: 'const isCheckpointed = lease.ttl < 0;',
    },
    {
      id: 'lease-ids-as-numbers',
      fault: 'Of two leases with large ids the later one takes the place of the earlier one on the disk.',
      from: 'bytes.writeBigUInt64BE(id);',
      to: 'bytes.writeDoubleBE(Number(id));',
    },
    {
      id: 'revoked-lease-on-disk',
      fault: 'A lease that was revoked is there again after a restart.',
      from: 'this.#backend.remove(buckets.lease, rowKeyOf(id));',
      to: '',
    },
  ]),
  ...faultsIn('packages/server/src/leases/revocations.ts', 'packages/server/src/leases/revocations.test.ts', [
    {
      id: 'ended-without-majority',
      fault: 'A leader that stood still ends all leases before it finds out that it was deposed.',
      like: 'etcd 12528',
      from: 'if (error === undefined && lessor !== undefined && term() === askedIn)',
      to: 'if (lessor !== undefined)',
    },
  ]),
  ...faultsIn('packages/server/src/leases/renewals.ts', renewalsTest, [
    {
      id: 'renewed-without-majority',
      fault: 'A deposed leader renews leases that its successor lets end.',
      like: 'etcd 15247',
      from: 'if (error === undefined) this.#take(',
      to: 'if (error !== null) this.#take(',
    },
    {
      id: 'renewed-after-standstill',
      fault: 'A leader that stood still answers renewals by what a majority had confirmed before.',
      from: 'const isFresh = startedMs - batch.confirmedMs <= electionMs / 2;',
      to: 'const isFresh = startedMs + electionMs > 0;',
    },
  ]),
  ...faultsIn('packages/server/src/leases/lease-keeper.ts', 'packages/sim/src/leases.test.ts', [
    {
      id: 'new-leader-does-not-count',
      fault: 'After a change of leaders no lease ends any more.',
      from: `this.#promote(lessor);
    runtime`,
      to: 'runtime',
    },
  ]),
];
