/** Faults of applying entries: members that differ, entries that count twice or by half. */
import { faultsIn, type Mutant } from './mutant.ts';

const loopTest = 'packages/apply/src/apply-loop.test.ts';
const crashTest = 'packages/apply/src/crash.test.ts';
const txnTest = 'packages/apply/src/txn.test.ts';
const applierTest = 'packages/apply/src/backend-applier.test.ts';
const proposalsTest = 'packages/server/src/consensus/proposals.test.ts';

export const apply: readonly Mutant[] = [
  ...faultsIn('packages/apply/src/apply-loop.ts', loopTest, [
    {
      id: 'index-in-second-commit',
      fault: 'The consistent index is committed apart from the data: after a crash entries count twice, or never.',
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
      fault: 'The index counts an entry whose changes are staged later, over several turns.',
      like: 'etcd 13854',
      from: 'this.#open = { entry, request, hasCaller, steps: outcome.steps };',
      to: 'this.#open = { entry, request, hasCaller, steps: outcome.steps }; this.#index.moveTo(entry); this.#index.stage();',
      test: 'packages/apply/src/slices.test.ts',
    },
    {
      id: 'refused-entry-does-not-count',
      fault: 'An entry that is refused does not move the consistent index.',
      like: 'etcd 11651',
      from: `this.#finishEntry(entry);
    // A member`,
      to: `if (!(outcome instanceof KvError)) this.#finishEntry(entry);
    // A member`,
    },
    {
      id: 'decision-of-a-deposed-leader',
      fault: 'The end of a lease is carried out that a leader of an older term decided on.',
      like: 'etcd 15247',
      from: 'header.leaderTerm !== 0 && header.leaderTerm !== term',
      to: 'header.leaderTerm < 0',
    },
    {
      id: 'refused-change-of-members-counts',
      fault: 'Raft takes over a change of the members that the list of members refused.',
      from: 'if (isAccepted) this.#index.setConfState(',
      to: 'if (outcome !== undefined) this.#index.setConfState(',
    },
  ]),
  ...faultsIn('packages/apply/src/auth-applier.ts', 'packages/apply/src/auth-applier.test.ts', [
    {
      id: 'permission-checked-once',
      fault: 'A write is carried out whose user lost the permission while it was on its way through the log.',
      from: 'if (action !== undefined) mustBeAllowed(',
      to: 'if (action === undefined && request.header === null) mustBeAllowed(',
    },
  ]),
  ...faultsIn('packages/apply/src/txn.ts', txnTest, [
    {
      id: 'compared-after-writes',
      fault: 'The conditions of a nested transaction see what the operations before it wrote.',
      from: `const nested = branch.nested[nestedSeen++]!;
      const inner = yield* executeBranch(`,
      to: `const nested = yield* resolve(txn, op.requestTxn!);
      nestedSeen++;
      const inner = yield* executeBranch(`,
    },
    {
      id: 'compacted-range-found-out-late',
      fault:
        'A range at a compacted revision fails when part of the transaction is written, and only where a caller waits.',
      from: 'this.#range(op.requestRange);',
      to: 'continue;',
    },
    {
      id: 'key-on-unknown-lease',
      fault: 'A transaction binds a key to a lease that does not exist.',
      from: 'checkLease(request, this.#leases);',
      to: '',
    },
  ]),
  ...faultsIn('packages/apply/src/compare.ts', txnTest, [
    {
      id: 'missing-value-compares',
      fault: 'A condition on the value of a key that does not exist holds.',
      from: 'return compare.target !== CompareCompareTarget.VALUE && holdsFor(emptyBytes, compare);',
      to: 'return holdsFor(emptyBytes, compare);',
    },
    {
      id: 'range-compared-by-its-first-key',
      fault: 'A condition on a range looks at one key.',
      from: 'for (const row of rows) if (!holdsFor(row, compare)) return false;',
      to: 'for (const row of rows) return holdsFor(row, compare);',
    },
  ]),
  ...faultsIn('packages/apply/src/backend-applier.ts', applierTest, [
    {
      id: 'lease-ends-in-many-revisions',
      fault: 'The keys of a lease go one after the other, and a reader sees some of them without the others.',
      from: 'yield* inLongWriteTxn(this.#store, (txn) => deleteKeys(txn, sorted, keysMax), keysMax);',
      to: `for (const key of sorted) {
        yield* inLongWriteTxn(this.#store, (txn) => deleteKeys(txn, [key], keysMax), keysMax);
      }`,
    },
    {
      id: 'keys-of-a-lease-in-local-order',
      fault: 'Members delete the keys of a lease in the order in which they learned of them, which differs.',
      from: 'if (keys.length <= keysMax) return keys.sort();',
      to: 'if (keys.length <= keysMax) return keys;',
    },
  ]),
  ...faultsIn('packages/apply/src/check.ts', 'packages/apply/src/check.test.ts', [
    {
      id: 'key-put-and-deleted',
      fault: 'A transaction may put and delete the same key.',
      from: 'touched.puts.has(key) || touched.deletes.covers(key)',
      to: 'touched.puts.has(key)',
    },
  ]),
  ...faultsIn('packages/apply/src/range.ts', 'packages/apply/src/range.test.ts', [
    {
      id: 'more-at-the-limit',
      fault: 'A range that is just as long as the limit says that there is more.',
      from: 'more: limit > 0 && count > limit, count };',
      to: 'more: limit > 0 && count >= limit, count };',
    },
    {
      id: 'count-cut-to-the-limit',
      fault: 'The count of a limited range is that of the rows in the answer.',
      from: 'more: limit > 0 && count > limit, count };',
      to: 'more: limit > 0 && count > limit, count: rows.length };',
    },
  ]),
  ...faultsIn('packages/server/src/consensus/proposals.ts', proposalsTest, [
    {
      id: 'proposed-twice',
      fault: 'A request is proposed again while its first entry may still be applied, and happens twice.',
      from: 'if (proposal.term <= 0 || proposal.term >= term) continue;',
      to: 'if (proposal.term <= 0 || proposal.term > term) continue;',
    },
    {
      id: 'request-number-repeats',
      fault: 'After a restart a caller gets the answer to a request of the former run.',
      from: 'this.#idsBefore = (Math.floor(options.clock.wallMs()) * 4096) % 2 ** 52;',
      to: 'this.#idsBefore = 0;',
    },
  ]),
];
