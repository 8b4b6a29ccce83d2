/** Bugs in collections: wrong index entries, a unique value with two owners, and queries of a partial index. */
import type { Bug } from '../bug.ts';

export const collections: readonly Bug[] = [
  {
    id: 'backfill-indexes-a-changed-record',
    violates: 'safety',
    fault: 'A build writes the entry of a record that has changed since it was read, so the entry is stale.',
    file: 'packages/recipes/src/collection/backfill.ts',
    from: '{ compare: [isUnchanged], success }',
    to: '{ compare: [], success }',
  },
  {
    id: 'backfill-overwrites-a-unique-entry',
    violates: 'safety',
    fault:
      'A build overwrites the entry of another record, so a unique index becomes ready with two owners of a value.',
    file: 'packages/recipes/src/collection/backfill.ts',
    from: "[isUnchanged, ...entries.map((key) => compare.version(key, '=', 0))]",
    to: '[isUnchanged]',
  },
  {
    id: 'removed-element-keeps-its-entry',
    test: 'test/integration/collection.test.ts',
    fault:
      'A write that keeps one element of an array removes none of its entries, so count includes removed elements.',
    file: 'packages/recipes/src/collection/entries.ts',
    from: '!to?.keys.includes(key) &&',
    to: '!to?.keys.some((kept) => from!.keys.includes(kept)) &&',
  },
  {
    id: 'tool-commits-an-outdated-plan',
    violates: 'safety',
    fault: 'A tool does not check the keys that it has read, so it leaves the entries of a concurrent write behind.',
    file: 'packages/recipes/src/collection/tool-writes.ts',
    from: 'compare: [...onSuccess.compare, ...onFailure.compare],',
    to: 'compare: [],',
  },
  {
    id: 'query-trusts-a-cached-schema',
    violates: 'safety',
    fault: 'A query does not check that its index is still ready, so it misses records after a drop.',
    file: 'packages/recipes/src/collection/reader.ts',
    from: 'if (!isChecked && !isReadyIn(catalog.decode(stored.shift()?.value), index!)) continue rounds;',
    to: 'if (!isChecked) stored.shift();',
  },
  {
    id: 'bulk-write-trusts-its-listing',
    violates: 'safety',
    fault: 'A bulk write does not recheck a record, so it updates or deletes one that no longer matches.',
    file: 'packages/recipes/src/collection/bulk.ts',
    from: '.filter(({ id, row }) => this.#matches(id, row))',
    to: '',
  },
  {
    id: 'build-survives-its-reset',
    test: 'test/integration/collection-pressure.test.ts',
    fault: 'A drop in a full store keeps the checkpoint, so a builder marks an index without entries as ready.',
    file: 'packages/recipes/src/collection/catalog.ts',
    from: '[op.delete(key, { end }), op.delete(keys.checkpoint(index))]',
    to: '[op.delete(key, { end })]',
  },
  {
    id: 'drop-restores-swept-indexes',
    test: 'test/integration/collection-pressure.test.ts',
    fault: 'A drop in a full store restores the other indexes as they were, so they are ready without their entries.',
    file: 'packages/recipes/src/collection/catalog.ts',
    from: "(isLive(index) ? { ...index, id: newId(), state: 'building' } : index)",
    to: 'index',
  },
];
