import { expect, test } from 'vitest';
import { formatOneMember } from './report.ts';

test('forms ratios to SQLite within each round, because the speed of the host varies', () => {
  const rates = { quorate: [300, 900, 800], sqlite: [100, 200, 800], lmdb: [50, 100, 400] };
  expect(formatOneMember([{ operation: 'get', callers: 1, rates }]).split('\n')).toEqual([
    '| one member | quorate | `node:sqlite` | plain lmdb |',
    '| --- | --- | --- | --- |',
    '| get, one caller | 800/s (3.00×) | 200/s | 100/s (0.50×) |',
  ]);
});

test('reports cache hits and cache misses in separate rows', () => {
  const load = { operation: 'get', callers: 100, rates: { quorate: [300], thread: [200], sqlite: [100] } } as const;
  expect(formatOneMember([10_000, 1_000_000].map((keyCount) => ({ ...load, keyCount }))).split('\n')).toEqual([
    '| one member | quorate | with `thread` | `node:sqlite` |',
    '| --- | --- | --- | --- |',
    '| get of 10,000 keys (cache hits), 100 callers | 300/s (3.00×) | 200/s (2.00×) | 100/s |',
    '| get of 1,000,000 keys (cache misses), 100 callers | 300/s (3.00×) | 200/s (2.00×) | 100/s |',
  ]);
});

test('names the size of the store for lists, and compares tuned SQLite with the default one', () => {
  const rates = { quorate: [50], sqlite: [100], 'tuned-sqlite': [140] };
  expect(formatOneMember([{ operation: 'map-10', callers: 1, keyCount: 550_000, rates }]).split('\n')).toEqual([
    '| one member | quorate | `node:sqlite` | tuned SQLite |',
    '| --- | --- | --- | --- |',
    '| `map` of 10 keys among 550,000, one caller | 50/s (0.50×) | 100/s | 140/s (1.40×) |',
  ]);
});
