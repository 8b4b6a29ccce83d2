/** Bugs in the remembered places of rows, which make a read return bytes that are not its row. */
import { type Bug, bugsIn } from '../bug.ts';

export const rowPlaces: readonly Bug[] = bugsIn(
  'packages/backend/src/lmdb/pages/mapped-rows.ts',
  'packages/backend/src/lmdb/pages/mapped-rows.test.ts',
  [
    {
      id: 'row-place-in-a-freed-page',
      fault: 'A page still counts after its parent has replaced it, so a read returns whatever has reused the page.',
      from: '    if (pages.get(at + Page.stamp) !== stamp) return false;\n',
      to: '',
    },
  ],
);
