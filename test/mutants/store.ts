/**
 * Faults of the store: history that goes too early, revisions that come twice, commits that lose
 * rows.
 */
import { faultsIn, type Mutant } from './mutant.ts';

const storeTest = 'packages/mvcc/src/store.test.ts';
const compactionTest = 'packages/mvcc/src/compaction.test.ts';
const indexTest = 'packages/mvcc/src/index/tree-index.test.ts';
const hashTest = 'packages/mvcc/src/hash.test.ts';
const bufferedTest = 'packages/backend/src/buffered-backend.test.ts';
const defragmentTest = 'packages/backend/src/defragmenter.test.ts';

export const store: readonly Mutant[] = [
  ...faultsIn('packages/mvcc/src/index/tree-index.ts', indexTest, [
    {
      id: 'tombstone-of-the-compact-revision-goes',
      fault: 'A compaction removes a delete of its own revision, and a watch from there misses it.',
      like: 'etcd 18089',
      from: 'tombstone.main >= compactRevision) break;',
      to: 'tombstone.main > compactRevision) break;',
    },
    {
      id: 'newest-version-compacted',
      fault: 'A compaction removes the version that a key has at its revision.',
      from: 'this.versions.main(id) > compactRevision) break;',
      to: 'this.versions.main(id) > compactRevision + 1) break;',
    },
  ]),
  ...faultsIn('packages/mvcc/src/store.ts', storeTest, [
    {
      id: 'revision-reused-after-crash',
      fault: 'A compaction removed the newest rows; after a crash their revisions are given again.',
      like: 'etcd 17780',
      from: 'Math.max(firstRevision, versions.newestMain, compactRevision);',
      to: 'Math.max(firstRevision, versions.newestMain);',
      test: compactionTest,
    },
    {
      id: 'interrupted-compaction-forgotten',
      fault: 'A compaction that a crash interrupted is never finished.',
      from: 'if (scheduled > finished || this.#parts.index.hasToCollect(finished)) this.#compactor.schedule(scheduled);',
      to: '',
      test: compactionTest,
    },
    {
      id: 'revision-for-nothing',
      fault: 'A delete that finds no key takes a revision.',
      from: 'if (!txn.changed) return;',
      to: '',
    },
  ]),
  ...faultsIn('packages/mvcc/src/read-txn.ts', storeTest, [
    {
      id: 'compacted-revision-readable',
      fault: 'A read of a compacted revision answers with what is left of it.',
      from: `if (at < compactRevision) throw new KvError('compacted');
  return at;`,
      to: 'return at;',
    },
  ]),
  ...faultsIn('packages/mvcc/src/write-txn.ts', storeTest, [
    {
      id: 'key-stays-on-its-lease',
      fault: 'A key that is put without a lease still ends with the former one.',
      from: 'if (before !== noLease) this.leases.detach(before, key);',
      to: '',
    },
    {
      id: 'row-staged-before-the-end',
      fault: 'A commit may take half of a transaction.',
      from: "this.stage(new StagedChange('put', key, row, modRevision, sub));",
      to: `this.stage(new StagedChange('put', key, row, modRevision, sub));
    rows.put(this.main, sub, false, row);`,
    },
  ]),
  ...faultsIn('packages/mvcc/src/index/version-table.ts', storeTest, [
    {
      id: 'version-goes-on-after-delete',
      fault: 'A key that is created again goes on with the version and create revision of its former life.',
      from: 'if (older === none || this.isTombstone(older)) this.#set(',
      to: 'if (older === none) this.#set(',
    },
  ]),
  ...faultsIn('packages/mvcc/src/row-checksum.ts', 'packages/mvcc/src/store.test.ts', [
    {
      id: 'damaged-row-served',
      fault: 'Damaged values are given to clients.',
      from: 'if (stored === computed) return;',
      to: 'if (stored >= 0) return;',
    },
  ]),
  ...faultsIn('packages/mvcc/src/hash.ts', hashTest, [
    {
      id: 'hash-counts-compacted-rows',
      fault: 'Members whose compactions are not equally far have different hashes, and a false alarm is raised.',
      from: 'if (row.main <= compactRevision && !isKept(index, row, keptAt)) return;',
      to: '',
    },
  ]),
  ...faultsIn('packages/mvcc/src/compaction.ts', hashTest, [
    {
      id: 'compaction-under-a-hash',
      fault: 'Rows are removed while they are hashed.',
      from: 'if (this.#holds.some((compactRevision) => compactRevision < job.revision)) return;',
      to: '',
    },
  ]),
  ...faultsIn('packages/backend/src/buffered-backend.ts', bufferedTest, [
    {
      id: 'half-an-entry-committed',
      fault: 'A commit begins in the midst of an entry, and has half of it.',
      from: 'if (this.#running || this.#held || this.#isChanging) {',
      to: 'if (this.#running || this.#held) {',
    },
    {
      id: 'commit-after-failed-commit',
      fault: 'After a commit that failed the next one is written, without what the first one had.',
      from: `if (this.#failure !== undefined) {
      commit.fail(this.#failure);`,
      to: `if (this.#failure === null) {
      commit.fail(this.#failure);`,
    },
  ]),
  ...faultsIn('packages/backend/src/write-buffer.ts', 'packages/backend/src/write-buffer.test.ts', [
    {
      id: 'rows-vanish-during-commit',
      fault: 'While a commit is written, nobody sees what is in it.',
      from: 'return this.#committing.of(bucket)?.get(key);',
      to: 'return undefined;',
    },
  ]),
  ...faultsIn('packages/backend/src/store-copy.ts', defragmentTest, [
    {
      id: 'defragmentation-loses-writes',
      fault: 'Changes to keys that are copied already are missing after a defragmentation.',
      from: 'if (bucketId < this.#bucketId || key < this.#from) this.#missed',
      to: 'if (bucketId < this.#bucketId) this.#missed',
    },
  ]),
  ...faultsIn('packages/backend/src/defragmenter.ts', defragmentTest, [
    {
      id: 'commits-during-the-swap',
      fault: 'Commits go on while the copy takes the place of the store, and are lost with the old one.',
      from: 'await holdCommits();',
      to: '',
    },
  ]),
];
