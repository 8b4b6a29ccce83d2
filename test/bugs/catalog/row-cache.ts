/** Bugs in the row cache, which make a list return the bytes of another version. */
import { type Bug, bugsIn } from '../bug.ts';

export const rowCache: readonly Bug[] = bugsIn(
  'packages/mvcc/src/row-cache.ts',
  'packages/mvcc/src/row-cache.test.ts',
  [
    {
      id: 'row-cache-trusts-the-slot',
      violates: 'safety',
      fault: 'A lookup does not compare the main revision, so it returns the row of another version in the same slot.',
      from: 'view.getFloat64(at, true) !== main || ',
      to: '',
    },
    {
      id: 'row-cache-confuses-rows-of-a-revision',
      violates: 'safety',
      fault: 'A lookup does not compare the sub revision, so it returns another row of the same transaction.',
      from: ' || view.getUint32(at + 8, true) !== sub',
      to: '',
    },
  ],
);
