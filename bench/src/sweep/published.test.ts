import { expect, test } from 'vitest';
import { plan } from './plan.ts';
import { formatCollectionCalls, formatJsonCalls, formatTextCalls, publishedSelections } from './published.ts';
import { collection } from './suites/collection.ts';
import { embedded } from './suites/embedded.ts';
import { sweepRow } from './testing.ts';

test('measures every cell of the published tables', () => {
  const rows = publishedSelections
    .flatMap((selection) => plan([embedded, collection], selection))
    .flatMap(({ rowNames, keyCount, setups }) =>
      rowNames.map((name) => sweepRow(name, keyCount, Object.fromEntries(setups.map((setup) => [setup, 50])))),
    );
  for (const table of [formatTextCalls(rows), formatJsonCalls(rows)]) {
    expect(table).toContain('| call | owner | with `thread` | second process | `node:sqlite` | tuned SQLite |');
    expect(table).not.toContain('–');
  }
  expect(formatCollectionCalls(rows)).toContain('| call | owner | second process | `node:sqlite` |');
  expect(formatCollectionCalls(rows)).not.toContain('–');
});

test('has a row for the lists of each size of store, and omits a store without results', () => {
  const rows = [
    sweepRow('map 10', 1_000_000, { owner: 50, 'tuned-sqlite': 140 }),
    sweepRow('map 10', 100_000, { owner: 110, 'tuned-sqlite': 130 }),
  ];
  expect(
    formatJsonCalls(rows)
      .split('\n')
      .filter((line) => /owner|of 10 keys/.test(line)),
  ).toEqual([
    '| call | owner | `node:sqlite` | tuned SQLite |',
    '| `map` of 10 keys, small store | 110/s (1.10×) | 100/s | 130/s (1.30×) |',
    '| `map` of 10 keys, large store | 50/s (0.50×) | 100/s | 140/s (1.40×) |',
  ]);
});
