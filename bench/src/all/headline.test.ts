import { expect, test } from 'vitest';
import type { Load, QueueWorkersRow } from '../queue-workers/report.ts';
import { sweepRow } from '../sweep/testing.ts';
import { formatHeadline } from './headline.ts';
import { measurement as step } from './testing.ts';

function queueRow(members: number, load: Load, rateRatio: number): QueueWorkersRow {
  const BullMQ = { perSecond: 1_000, cpuMs: 1, waitMs: 1, watchResponses: 0, rateRatio: 1, cpuRatio: 1 };
  const quorate = { ...BullMQ, perSecond: 1_000 * rateRatio, rateRatio };
  return { members, roundTripMs: 1, load, results: { quorate, BullMQ } };
}

test("shows the range of the queue's backlogs for each number of members", () => {
  const rows = [
    queueRow(1, { name: 'concurrent', workers: 1, concurrency: 100 }, 0.9),
    queueRow(1, { name: 'backlog', workers: 10, concurrency: 1 }, 0.6),
    queueRow(1, { name: 'light', workers: 10, concurrency: 1 }, 1),
    queueRow(3, { name: 'backlog', workers: 100, concurrency: 1 }, 0.3),
    queueRow(3, { name: 'concurrent', workers: 1, concurrency: 100 }, 1.2),
  ];
  expect(
    formatHeadline({ 'queue-workers': step({ rows }) })
      .split('\n')
      .at(-1),
  ).toBe(
    "The job queue runs at 0.60× to 0.90× of BullMQ's rate on one member, and at 0.30× to 1.20× on three with added network latency.",
  );
});

test('starts with the reads and writes of the owner and of a second process, and marks a load without results', () => {
  const rows = [
    sweepRow('text.put, 100 callers', 100_000, { owner: 700, second: 400 }),
    sweepRow('text.get, 10,000 hot keys, 100 callers', 100_000, { owner: 600, second: 300 }),
    sweepRow('text.get, 10,000 hot keys', 100_000, { owner: 500, second: 200 }),
    sweepRow('text.get, any key', 1_000_000, { owner: 80, second: 7 }),
    sweepRow('text.put', 100_000, { owner: 50, second: 30 }),
  ];
  const [, , embedded, , , second, etcd] = formatHeadline({ sweep: step({ rows }) }).split('\n');
  expect(embedded).toBe('| embedded | SQLite | 0.80× | 0.50× with one caller, 7.00× with 100 |');
  expect(second).toBe(
    '| a second process of a shared directory | SQLite | 0.07× | 0.30× with one caller, 4.00× with 100 |',
  );
  expect(etcd).toContain('| etcd | not measured with 1,000 callers |');
});

test('shows the lists of the large store, and the calls of a collection', () => {
  const rows = [
    sweepRow('map 10', 100_000, { owner: 90 }),
    sweepRow('map 10,000', 100_000, { owner: 80 }),
    sweepRow('map 10', 1_000_000, { owner: 50 }),
    sweepRow('map 10,000', 1_000_000, { owner: 30 }),
    sweepRow('find by a unique field', 100_000, { owner: 60 }),
    sweepRow('page of 20', 100_000, { owner: 40 }),
    sweepRow('insert, 32 callers', 100_000, { owner: 300 }),
  ];
  const lines = formatHeadline({ sweep: step({ rows }) }).split('\n');
  expect(lines.slice(3, 5)).toEqual([
    '| embedded, lists | SQLite | 0.50× for 10 keys, 0.30× for 10,000 keys | – |',
    '| embedded, a collection | SQLite | 0.60× for `find`, 0.40× for a page of 20 | 3.00× with 32 callers |',
  ]);
});
