import { expect, test } from 'vitest';
import type { OneMemberRow } from '../one-member/report.ts';
import type { Load, QueueWorkersRow } from '../queue-workers/report.ts';
import { formatHeadline } from './headline.ts';
import { measurement as step } from './testing.ts';

function queueRow(members: number, load: Load, rateRatio: number): QueueWorkersRow {
  const BullMQ = { perSecond: 1_000, cpuMs: 1, waitMs: 1, watchResponses: 0, rateRatio: 1, cpuRatio: 1 };
  const quorate = { ...BullMQ, perSecond: 1_000 * rateRatio, rateRatio };
  return { members, roundTripMs: 1, load, results: { quorate, BullMQ } };
}

function oneMemberRow(
  operation: OneMemberRow['operation'],
  keyCount: number,
  callers: number,
  perSecond: number,
): OneMemberRow {
  return { operation, keyCount, callers, rates: { quorate: [perSecond], sqlite: [100] } };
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

test('starts with the embedded reads and writes, and marks a load without results', () => {
  const rows = [
    oneMemberRow('put', 10_000, 100, 700),
    oneMemberRow('get', 10_000, 100, 600),
    oneMemberRow('get', 10_000, 1, 500),
    oneMemberRow('get', 1_000_000, 1, 80),
    oneMemberRow('put', 10_000, 1, 50),
  ];
  const [, , embedded, , , etcd] = formatHeadline({ 'one-member': step({ rows }) }).split('\n');
  expect(embedded).toBe('| embedded | SQLite | 5.00× cached, 0.80× uncached | 0.50× with one caller, 7.00× with 100 |');
  expect(etcd).toContain('| etcd | not measured with 1,000 callers |');
});

test('shows short and long lists, with and without their rows in the row cache', () => {
  const rows = [
    oneMemberRow('map-10', 100_000, 1, 90),
    oneMemberRow('map-10000', 100_000, 1, 80),
    oneMemberRow('map-10', 550_000, 1, 50),
    oneMemberRow('map-10000', 550_000, 1, 30),
  ];
  const lines = formatHeadline({ 'typed-calls': step({ rows }) }).split('\n');
  expect(lines.slice(3, 5)).toEqual([
    '| embedded, lists of 10 keys | SQLite | 0.90× cached, 0.50× uncached | – |',
    '| embedded, lists of 10,000 keys | SQLite | 0.80× cached, 0.30× uncached | – |',
  ]);
});
