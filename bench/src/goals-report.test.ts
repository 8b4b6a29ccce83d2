import { expect, test } from 'vitest';
import { formatGoals } from './goals-report.ts';

test('marks throughput below its goal and memory above its goal as missed', () => {
  const table = formatGoals([
    { name: 'compare-and-put', kvd: 500, etcd: 1_000 },
    { name: 'memory', kvd: 160, etcd: 100 },
    { name: 'put-100', kvd: 2_000, etcd: 1_000 },
    { name: 'put-leader', kvd: 1_200, etcd: 1_000 },
  ]);
  expect(table.split('\n').slice(2)).toEqual([
    '| sequential put at the leader | 1,200 / 1,000 operations/s | ≥ 1.25× | 1.20×, missed |',
    '| put, 100 callers | 2,000 / 1,000 operations/s | ≥ 2× | 2.00× |',
    '| RSS per member under that load | 160 / 100 MB | ≤ 1.5× | 1.60×, missed |',
    '| compare-and-put on 100,000 keys, 100 callers | 500 / 1,000 operations/s | – | 0.50× |',
  ]);
});
