/** Bugs in the row cache, which make a read return the bytes of another version. */
import { type Bug, bugsIn } from '../bug.ts';

const test = 'packages/mvcc/src/row-cache.test.ts';

export const rowCache: readonly Bug[] = [
  ...bugsIn('packages/mvcc/src/row-cache.ts', test, [
    {
      id: 'row-cache-trusts-the-slot',
      violates: 'safety',
      fault: 'A lookup does not compare the main revision, so it returns the row of another version in the same slot.',
      from: 'view.getFloat64(at, true) !== main || ',
      to: '',
    },
  ]),
  ...bugsIn('packages/mvcc/src/row-store.ts', test, [
    {
      id: 'cached-row-is-not-copied',
      violates: 'safety',
      fault: 'A reader keeps a view of the ring, so its row changes when the ring wraps.',
      from: 'return borrows ? cached : Buffer.from(cached);',
      to: 'return cached;',
    },
  ]),
];
