import { type LogFields, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { RangeRequest } from '@quorate/proto';
import { expect, test } from 'vitest';
import { ExpensiveReads } from './expensive-reads.ts';

test('rate-limits warnings, logging the slowest read with its keys and client and counting the rest', () => {
  const clock = new ManualClock();
  const lines: LogFields[] = [];
  const logger = { ...silentLogger, warn: (_message: string, fields?: LogFields) => void lines.push(fields ?? {}) };
  const reads = new ExpensiveReads({ clock, logger, slowMs: 100 });
  const read = (key: string, tookMs: number, bytes = 5_000): void => {
    const request = RangeRequest.create({ key: Buffer.from(key), rangeEnd: Buffer.from(`${key}0`) });
    reads.record({ request, client: '10.0.0.9:5123', keys: 400, bytes, tookMs });
  };
  read('short/', 100);
  expect(lines).toEqual([]);
  read('a/', 150);
  expect(lines.splice(0)).toMatchObject([{ key: 'a/', others: 0, allBytes: undefined }]);
  read('b/', 310.4);
  for (let i = 0; i < 99; i++) read('c/', 200);
  clock.advance(10_000);
  expect(lines).toEqual([]);
  read('large/', 1, 20_000_000);
  const cost = { keys: 400, bytes: 5_000, tookMs: 310 };
  const line = { client: '10.0.0.9:5123', key: 'b/', rangeEnd: 'b/0', ...cost, others: 100, allBytes: 20_500_000 };
  expect(lines).toEqual([line]);
  expect(reads.problem).toMatchObject({ message: 'expensive reads are delaying other requests', facts: line });
  clock.advance(20_000);
  expect(reads.problem).toBeUndefined();
});
