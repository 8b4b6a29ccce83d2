/** Bugs in read leases. They were written along with their workload. */
import type { Bug } from '../bug.ts';

const grantor = 'packages/server/src/consensus/read-lease-grantor.ts';
const holder = 'packages/server/src/consensus/read-lease-holder.ts';
const effects = 'packages/apply/src/entry-effects.ts';
const common = { violates: 'safety', needsLocalReads: true } as const;

export const readLeases: readonly Bug[] = [
  {
    ...common,
    id: 'read-lease-not-inherited',
    fault: 'A new leader commits without waiting for the leases that its predecessor granted.',
    file: grantor,
    from: 'this.#holds = [...readers].map(',
    to: 'this.#holds = [...readers].slice(0, 0).map(',
  },
  {
    ...common,
    id: 'read-lease-unconfirmed',
    fault: 'A leader grants leases without confirming its leadership, even after it was deposed.',
    file: grantor,
    from: 'reads.confirm((error) => {',
    to: '((done, _isEager) => done(undefined))((error) => {',
  },
  {
    ...common,
    id: 'read-lease-hold-not-extended',
    fault: 'A renewal extends the lease on the holder, but not its hold on the leader.',
    file: grantor,
    from: 'else hold.untilMs = untilMs;',
    to: '',
  },
  {
    ...common,
    id: 'read-lease-timed-from-arrival',
    fault: 'A lease is timed from the arrival of the grant, so a delayed grant outlasts its hold.',
    file: holder,
    from: 'this.#lease = { ...request, term };',
    to: 'this.#lease = { ...request, term, sentMs: this.#options.clock.nowMs(), sentWallMs: this.#options.clock.wallMs() };',
  },
  {
    ...common,
    id: 'read-lease-ignores-suspension',
    fault: 'A holder trusts its monotonic clock, which stops while its host is suspended.',
    file: 'packages/server/src/consensus/read-lease.ts',
    from: 'return wallElapsedMs >= 0 && wallElapsedMs < leaseMs;',
    to: 'return true;',
  },
  {
    ...common,
    id: 'read-lease-outlives-term',
    fault: 'A holder keeps its lease in a later term, whose leader no longer waits for it.',
    file: holder,
    from: 'lease?.term === rawNode.term && ',
    to: '',
  },
  {
    ...common,
    id: 'read-lease-ignores-uncommitted',
    fault: 'A follower ignores the entries that it does not yet know to be committed.',
    file: 'packages/server/src/consensus/local-reads.ts',
    from: 'waitsForFollowers ? rawNode.committedIndex : rawNode.lastIndex',
    to: 'rawNode.committedIndex',
  },
  {
    ...common,
    id: 'read-lease-without-drift-margin',
    fault: 'A leader honors a lease only for its nominal duration, although clock rates differ.',
    file: 'packages/server/src/consensus/read-lease.ts',
    from: 'export const holdMs = 500;',
    to: 'export const holdMs = 400;',
  },
  {
    ...common,
    id: 'read-lease-misses-range-delete',
    fault: 'A pending range delete conflicts only with reads of its first key.',
    file: effects,
    from: "if (end === '') effects.changesKey(key);",
    to: 'if (end.length >= 0) effects.changesKey(key);',
  },
  {
    ...common,
    id: 'read-lease-misses-failure-branch',
    fault: 'The failure branch of a pending transaction conflicts with no read.',
    file: effects,
    from: '[...success, ...failure]',
    to: 'success',
  },
  {
    ...common,
    id: 'read-lease-misses-permission-change',
    fault: 'A pending change of users or roles conflicts with no read.',
    file: effects,
    from: 'entry.data.length > 0 && neutralKinds',
    to: 'request.memberAttributesSet !== undefined && neutralKinds',
  },
  {
    ...common,
    id: 'read-lease-misses-partial-revocation',
    fault: 'A key is no longer matched with its lease once a long revocation has detached it.',
    file: 'packages/server/src/state/live-state.ts',
    from: 'return record === undefined ? 0n : readKeyValueLease(record);',
    to: 'return this.#assertOpen().leases.leaseOf(key);',
  },
];
