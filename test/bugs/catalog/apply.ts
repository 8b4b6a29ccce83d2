/** Bugs in the apply loop: diverging members, and entries that are applied twice or partially. */
import { type Bug, bugsIn } from '../bug.ts';

const loopTest = 'packages/apply/src/apply-loop.test.ts';
const crashTest = 'packages/apply/src/crash.test.ts';
const txnTest = 'packages/apply/src/txn.test.ts';
const applierTest = 'packages/apply/src/backend-applier.test.ts';
const proposalsTest = 'packages/server/src/consensus/proposals.test.ts';

export const apply: readonly Bug[] = [
  ...bugsIn('packages/apply/src/apply-loop.ts', loopTest, [
    {
      id: 'index-in-second-commit',
      violates: 'safety',
      fault: 'The consistent index is committed separately from the data, so a crash repeats or skips entries.',
      like: 'etcd 13766',
      from: `const isComplete = this.#applyAll(entries);
      this.#index.stage();
      return isComplete;
    });`,
      to: `return this.#applyAll(entries);
    });
    this.#index.stage();`,
      test: crashTest,
    },
    {
      id: 'index-before-data',
      fault: 'The consistent index advances past an entry whose changes are staged in later event loop turns.',
      like: 'etcd 13854',
      from: 'this.#open = { entry, request, hasCaller, steps: outcome.steps };',
      to: 'this.#open = { entry, request, hasCaller, steps: outcome.steps }; this.#index.moveTo(entry); this.#index.stage();',
      test: 'packages/apply/src/slices.test.ts',
    },
    {
      id: 'rejected-entry-keeps-index',
      fault: 'A rejected entry does not advance the consistent index.',
      like: 'etcd 11651',
      from: `this.#finishEntry(entry);
    // A member`,
      to: `if (!(outcome instanceof KvError)) this.#finishEntry(entry);
    // A member`,
    },
    {
      id: 'decision-of-a-deposed-leader',
      fault: 'A lease expiration proposed by the leader of an earlier term is applied.',
      like: 'etcd 15247',
      from: 'header.leaderTerm !== 0 && header.leaderTerm !== term',
      to: 'header.leaderTerm < 0',
    },
    {
      id: 'rejected-conf-change-applied',
      fault: 'Raft applies a configuration change that the membership store rejected.',
      from: 'if (isAccepted) this.#index.setConfState(',
      to: 'if (outcome !== undefined) this.#index.setConfState(',
    },
  ]),
  ...bugsIn('packages/apply/src/auth-applier.ts', 'packages/apply/src/auth-applier.test.ts', [
    {
      id: 'permission-checked-once',
      fault: 'A write is applied although its user lost the permission after it was proposed.',
      from: 'if (action !== undefined) mustBeAllowed(',
      to: 'if (action === undefined && request.header === null) mustBeAllowed(',
    },
  ]),
  ...bugsIn('packages/apply/src/txn.ts', txnTest, [
    {
      id: 'operations-out-of-order',
      fault: 'The operations of a transaction run in reverse order, so a read misses an earlier write.',
      from: 'operations.push(next);',
      to: 'operations.unshift(next);',
    },
    {
      id: 'compacted-range-found-out-late',
      violates: 'safety',
      like: 'etcd 18667',
      fault:
        'A range at a compacted revision fails after part of the transaction is written, and only on the proposing member.',
      from: 'this.#range(op.requestRange);',
      to: 'continue;',
    },
    {
      id: 'key-on-unknown-lease',
      fault: 'A transaction attaches a key to a lease that does not exist.',
      from: 'checkLease(request, this.#leases);',
      to: '',
    },
  ]),
  ...bugsIn('packages/apply/src/compare.ts', txnTest, [
    {
      id: 'missing-value-compares',
      fault: 'A value comparison succeeds on a key that does not exist.',
      from: 'return compare.target !== CompareCompareTarget.VALUE && holdsFor(emptyBytes, compare);',
      to: 'return holdsFor(emptyBytes, compare);',
    },
    {
      id: 'range-compared-by-its-first-key',
      fault: 'A comparison on a range checks only the first key.',
      from: 'if (!rows.every(holds)) return false;',
      to: 'if (!rows.slice(0, 1).every(holds)) return false;',
    },
  ]),
  ...bugsIn('packages/apply/src/backend-applier.ts', applierTest, [
    {
      id: 'lease-revoked-in-many-revisions',
      fault: 'The keys of a lease are deleted in separate revisions, so a reader can see a partial deletion.',
      from: 'yield* inLongWriteTxn(this.#store, (txn) => deleteKeys(txn, sorted, keysMax));',
      to: `for (const key of sorted) {
        yield* inLongWriteTxn(this.#store, (txn) => deleteKeys(txn, [key], keysMax));
      }`,
    },
    {
      id: 'keys-of-a-lease-in-local-order',
      fault: 'Members delete the keys of a lease in insertion order, which differs between members.',
      from: 'if (keys.length <= keysMax) return keys.sort();',
      to: 'if (keys.length <= keysMax) return keys;',
    },
  ]),
  ...bugsIn('packages/apply/src/check.ts', 'packages/apply/src/check.test.ts', [
    {
      id: 'key-put-and-deleted',
      fault: 'A transaction can put and delete the same key.',
      from: 'touched.puts.has(key) || touched.deletes.covers(key)',
      to: 'touched.puts.has(key)',
    },
  ]),
  ...bugsIn('packages/apply/src/range.ts', 'packages/apply/src/range.test.ts', [
    {
      id: 'more-at-the-limit',
      fault: 'A range with exactly as many keys as the limit reports that there are more.',
      from: 'more: limit > 0 && count > limit, count };',
      to: 'more: limit > 0 && count >= limit, count };',
    },
    {
      id: 'count-cut-to-the-limit',
      fault: 'A range with a limit counts only the returned keys.',
      from: 'more: limit > 0 && count > limit, count };',
      to: 'more: limit > 0 && count > limit, count: rows.length };',
    },
  ]),
  ...bugsIn('packages/server/src/consensus/proposals.ts', proposalsTest, [
    {
      id: 'proposed-twice',
      fault: 'A request is proposed again while its first entry can still be applied, so it executes twice.',
      from: 'if (proposal.term <= 0 || proposal.term >= term) continue;',
      to: 'if (proposal.term <= 0 || proposal.term > term) continue;',
    },
    {
      id: 'request-number-repeats',
      fault: 'After a restart, a caller receives the response to a request from the previous process.',
      from: 'this.#idsBefore = (Math.floor(options.clock.wallMs()) * 4096) % 2 ** 52;',
      to: 'this.#idsBefore = 0;',
    },
  ]),
  {
    id: 'put-depends-on-caller',
    violates: 'safety',
    like: 'etcd 18667',
    fault: 'Only the member that serves a put honors `ignore_value` and `ignore_lease`, so the members diverge.',
    file: 'packages/apply/src/write-ops.ts',
    from: 'if (!wantsPrevious && !needsPrevious(request)) {',
    to: 'if (!hasCaller || (!request.prevKv && !needsPrevious(request))) {',
  },
];
