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
