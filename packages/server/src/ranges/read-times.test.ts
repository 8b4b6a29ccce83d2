import { silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { RangeResponse } from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
import { expect, test } from 'vitest';
import { ReadTimes } from './read-times.ts';

const silent: Reply<RangeResponse> = { ok: () => {}, encoded: () => {}, pieces: () => {}, fail: () => {} };

test('times a read from the turn of its arrival to the turn of its response', () => {
  const clock = new ManualClock();
  const observed: string[] = [];
  const times = new ReadTimes(clock, {
    ...silentMeter,
    histogram: ({ labels = {} }) => ({
      observe: (seconds) => void observed.push(`${labels['type'] ?? 'reading'} ${labels['success']} ${seconds}`),
    }),
  });
  const early = times.range(silent);
  clock.advance(30);
  const [late, rejected, txn] = [times.range(silent), times.range(silent), times.readonlyTxn(silent)];
  clock.advance(20);
  expect(observed).toEqual([]);
  early.encoded(Buffer.alloc(0));
  late.pieces([]);
  rejected.fail(new Error('rejected'));
  txn.ok(RangeResponse.create());
  clock.advance(1);
  expect(observed).toEqual(['Range true 0.05', 'Range true 0.02', 'Range false 0.02', 'ReadonlyTxn true 0.02']);
});

test("splits a turn's time among the ranges read within it, and times longer ranges individually", () => {
  const clock = new ManualClock();
  const seconds: number[] = [];
  const times = new ReadTimes(clock, {
    ...silentMeter,
    histogram: ({ name }) => ({
      observe: (value) => void (name === 'etcd_server_range_duration_seconds' && seconds.push(value)),
    }),
  });
  const [long, ...short] = [times.range(silent), times.range(silent), times.range(silent)];
  clock.advance(30);
  long!.startReading();
  clock.advance(20);
  for (const reply of short) {
    reply.startReading();
    clock.skip(2);
    reply.encoded(Buffer.alloc(0));
  }
  long!.pieces([]);
  clock.advance(0);
  expect(seconds).toEqual([0.002, 0.002, 0.024]);
});
