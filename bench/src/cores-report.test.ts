import { expect, test } from 'vitest';
import { ceilings, formatCores } from './cores-report.ts';

const row = {
  load: 'puts',
  documented: 44_341,
  figures: { etcd: { member: 0.0001, thread: 0.00003 }, kvd: { member: 0.00004, thread: 0.000025 } },
};

test('scales etcd to eight cores and limits kvd to its busiest thread', () => {
  const most = ceilings(row);
  expect(most.etcd).toBeCloseTo(80_000);
  expect(most.kvd).toBeCloseTo(40_000);
  expect(formatCores({ rows: [row] }).split('\n')[2]).toBe('| puts | 100 / 30 | 40 / 25 | 80,000 | 44,341 | 40,000 |');
});

test('limits kvd by its thread count when other threads do most of the work', () => {
  const lists = { load: 'lists', figures: { kvd: { member: 0.01, thread: 0.001 } } };
  expect(ceilings(lists).kvd).toBeCloseTo(500);
});

test('prints dashes for a server that was not measured', () => {
  const alone = { load: 'lists', figures: { kvd: row.figures.kvd } };
  expect(ceilings(alone).etcd).toBe(undefined);
  expect(formatCores({ rows: [alone] }).split('\n')[2]).toBe('| lists | – | 40 / 25 | – | – | 40,000 |');
});
