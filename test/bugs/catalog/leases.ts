/** Bugs in leases: they expire too early, twice or never. */
import { type Bug, bugsIn } from '../bug.ts';

const lessorTest = 'packages/lease/src/lessor.test.ts';
const renewalsTest = 'packages/server/src/leases/renewals.test.ts';

export const leases: readonly Bug[] = [
  ...bugsIn('packages/lease/src/lease-expiry.ts', lessorTest, [
    {
      id: 'no-time-after-election',
      fault: 'A new leader expires leases that could not be renewed during the election.',
      from: '* 1000, atMs) + extendMs;',
      to: '* 1000, atMs);',
    },
    {
      id: 'election-resets-ttl',
      fault: 'Every leader change resets a lease to its full TTL, so it never expires.',
      from: 'Math.max(fromMs + (lease.remainingTtl || lease.ttl) * 1000,',
      to: 'Math.max(atMs + lease.ttl * 1000,',
    },
    {
      id: 'stale-lease-deadlines',
      violates: 'liveness',
      like: 'etcd 10686',
      fault: 'A reelected leader uses the deadlines from its previous term and never proposes the expirations.',
      from: 'return this.isRunning && lease.epoch === this.#epoch;',
      to: 'return this.isRunning && lease.epoch > 0;',
    },
    {
      id: 'revocation-not-retried',
      fault: 'A lease never expires if the proposal to revoke it is lost.',
      from: 'this.#running.set(first, nowMs + Math.max(againMs, 1));',
      to: 'first.queue?.delete(first);',
    },
    {
      id: 'late-checkpoint-ignored',
      fault: 'A new leader ignores a checkpoint that it applies after its election.',
      from: 'else if (!isOwn) this.#expireAt(',
      to: 'else if (isOwn && lease.ttl < 0) this.#expireAt(',
    },
  ]),
  ...bugsIn('packages/lease/src/lessor.ts', lessorTest, [
    {
      id: 'expired-lease-renewed',
      fault: 'An expired lease is renewed, so its holder believes that it is still valid.',
      from: "if (this.#expiry.leftMs(lease) <= 0) return { is: 'expired' };",
      to: '',
    },
    {
      id: 'renewal-keeps-checkpoint',
      violates: 'safety',
      fault: 'A renewal does not clear the checkpoint, so the next leader expires the lease too early.',
      from: 'const isCheckpointed = lease.remainingTtl > 0 || lease.proposedMs !== undefined;',
      to: 'const isCheckpointed = lease.ttl < 0;',
    },
    {
      id: 'lease-ids-as-numbers',
      fault: 'Two leases with large ids collide on disk, and the later one overwrites the earlier one.',
      from: 'bytes.writeBigUInt64BE(id);',
      to: 'bytes.writeDoubleBE(Number(id));',
    },
    {
      id: 'revoked-lease-on-disk',
      fault: 'A revoked lease reappears after a restart.',
      from: 'this.#backend.remove(buckets.lease, rowKeyOf(id));',
      to: '',
    },
  ]),
  ...bugsIn('packages/server/src/leases/revocations.ts', 'packages/server/src/leases/revocations.test.ts', [
    {
      id: 'expired-without-quorum',
      fault: 'A stalled leader expires all leases before it learns that it was deposed.',
      like: 'etcd 12528',
      from: 'if (error === undefined && lessor !== undefined && term() === requestTerm)',
      to: 'if (lessor !== undefined)',
    },
  ]),
  ...bugsIn('packages/server/src/leases/renewals.ts', renewalsTest, [
    {
      id: 'renewed-without-quorum',
      fault: 'A deposed leader renews leases that its successor expires.',
      like: 'etcd 15247',
      from: 'if (error === undefined) this.#take(',
      to: 'if (error !== null) this.#take(',
    },
    {
      id: 'renewed-after-stall',
      fault: 'A stalled leader renews leases based on a stale quorum confirmation.',
      from: 'const isFresh = startedMs - batch.confirmedMs <= electionMs / 2;',
      to: 'const isFresh = startedMs + electionMs > 0;',
    },
  ]),
  ...bugsIn('packages/server/src/leases/lease-keeper.ts', 'packages/sim/src/leases.test.ts', [
    {
      id: 'new-leader-does-not-count',
      fault: 'Leases stop expiring after a leader change.',
      from: `this.#promote(lessor);
    runtime`,
      to: 'runtime',
    },
  ]),
  {
    id: 'deadline-by-fastest-clock',
    violates: 'safety',
    fault: 'One member whose clock is ahead deletes keys before their TTL has passed.',
    file: 'packages/server/src/leases/cluster-time.ts',
    test: 'packages/server/src/leases/cluster-time.test.ts',
    from: '.sort((a, b) => b - a)[quorum - 1]!',
    to: '.sort((a, b) => b - a)[0]!',
  },
  {
    id: 'overdue-keys-served',
    violates: 'safety',
    fault: 'A member that starts after downtime serves keys whose TTL has passed.',
    file: 'packages/server/src/member.ts',
    test: 'packages/quorate/src/ttl.test.ts',
    from: 'await this.#awaitOverdue(onOverdue);',
    to: 'void this.#awaitOverdue(onOverdue);',
  },
  {
    id: 'checkpoint-not-stored',
    violates: 'liveness',
    like: 'etcd 13508',
    fault: 'A restart resets a long lease to its full TTL, so its keys outlive it.',
    file: 'packages/lease/src/lessor.ts',
    from: 'LeaseRecord.create({ id, ttl, remainingTTL: remainingTtl })',
    to: 'LeaseRecord.create({ id, ttl })',
  },
  {
    id: 'full-follower-renews',
    violates: 'liveness',
    fault: 'A follower with a full disk keeps the lease of a waiter alive, which then blocks its lock for all members.',
    file: 'packages/server/src/leases/lease-server.ts',
    test: 'packages/sim/src/full-member.test.ts',
    from: 'return !leadership.isLeader && live.isStalled;',
    to: 'return false;',
  },
  {
    id: 'full-disks-end-leases',
    violates: 'liveness',
    fault: 'When all disks are full, the callers of followers lose their locks and jobs.',
    file: 'packages/server/src/services/peer-events.ts',
    test: 'packages/sim/src/full-member.test.ts',
    from: 'if (!live.isStalled && !consensus.node.commitProbe.check()) return PeerLeaseResponse.create();',
    to: 'return PeerLeaseResponse.create();',
  },
  {
    id: 'expiry-stops-after-timeout',
    violates: 'liveness',
    like: 'etcd 10686',
    fault: 'A member whose quorum check for an expired lease timed out revokes no leases when it is reelected.',
    file: 'packages/server/src/leases/revocations.ts',
    from: 'this.#isConfirming = false;',
    to: 'if (error === undefined) this.#isConfirming = false;',
  },
  {
    id: 'deposed-leader-retries-revocation',
    violates: 'safety',
    like: 'etcd 15247',
    fault: 'A deposed leader forwards its lost revocation to the new leader, which has extended or renewed the lease.',
    file: 'packages/server/src/consensus/proposals.ts',
    from: 'if (proposal.isBound) this.reject(',
    to: 'if (proposal.change !== undefined) this.reject(',
  },
];
