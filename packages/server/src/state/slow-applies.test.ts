import { type LogFields, type Meter, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { Entry, InternalRaftRequest, PutRequest } from '@quorate/proto';
import { expect, test } from 'vitest';
import { SlowApplies } from './slow-applies.ts';

const put = PutRequest.create({ key: Buffer.from('large'), value: Buffer.alloc(9) });
const entries = [Entry.create({ data: InternalRaftRequest.encode(InternalRaftRequest.create({ put })) })];

function setUp() {
  const clock = new ManualClock();
  const warnings: (LogFields | undefined)[] = [];
  let count = 0;
  const counter: Meter['counter'] = () => ({ add: (by = 1) => (count += by) });
  const applies = new SlowApplies({
    clock,
    logger: { ...silentLogger, warn: (_, fields) => warnings.push(fields) },
    meter: { ...silentMeter, counter },
    warningApplyMs: 100,
  });
  return { clock, applies, warnings, count: () => count };
}

test('times a multi-step apply across all its steps and warns once', () => {
  const { clock, applies, warnings, count } = setUp();
  applies.begin();
  clock.advance(60);
  applies.begin();
  clock.advance(60);
  applies.end(entries);
  expect(warnings).toEqual([{ tookMs: 120, entries: 1, request: 'put', key: 'large', valueBytes: 9 }]);
  expect(count()).toBe(1);
  applies.begin();
  clock.advance(100);
  applies.end(entries);
  expect(count()).toBe(1);
});

test('does not count the time spent installing a snapshot', () => {
  const { clock, applies, count } = setUp();
  applies.begin();
  clock.advance(500);
  applies.forget();
  applies.begin();
  applies.end(entries);
  expect(count()).toBe(0);
});
