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

function oneMemberRow(operation: OneMemberRow['operation'], callers: number, perSecond: number): OneMemberRow {
  return { operation, keyCount: 10_000, callers, rates: { quorate: [perSecond], sqlite: [100] } };
}

test('shows the best and the worst backlog of the queue', () => {
  const rows = [
    queueRow(1, { name: 'backlog', workers: 10, concurrency: 1 }, 0.6),
    queueRow(3, { name: 'backlog', workers: 100, concurrency: 1 }, 0.3),
    queueRow(1, { name: 'concurrent', workers: 1, concurrency: 100 }, 0.9),
    queueRow(1, { name: 'light', workers: 10, concurrency: 1 }, 1),
  ];
  expect(
    formatHeadline({ 'queue-workers': step({ rows }) })
      .split('\n')
      .slice(-2),
  ).toEqual([
    '| jobs, best case: one member, one worker with a concurrency of 100 | 900/s | BullMQ: 1,000/s | 0.90× |',
    '| jobs, worst case: three members, 100 workers | 300/s | BullMQ: 1,000/s | 0.30× |',
  ]);
});

test('selects the embedded puts of one caller, and marks a load without results', () => {
  const rows = [oneMemberRow('put', 100, 700), oneMemberRow('get', 1, 500), oneMemberRow('put', 1, 50)];
  const lines = formatHeadline({ 'one-member': step({ rows }) }).split('\n');
  expect(lines.filter((line) => /Redis|SQLite/.test(line))).toEqual([
    '| put, 100 callers | Not measured yet | Redis | – |',
    '| embedded put, one caller | 50/s | SQLite: 100/s | 0.50× |',
  ]);
});
