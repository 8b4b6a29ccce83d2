import { silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { KvError } from '@quorate/proto';
import { beforeEach, describe, expect, test } from 'vitest';
import type { AutoCompaction } from '../config.ts';
import { autoCompact } from './auto-compactor.ts';

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;

let clock: ManualClock;
let startedMs: number;
let revision: number;
let isLeader: boolean;
let rejection: KvError | undefined;
/** The minute and revision of each proposed compaction. */
let proposed: [minute: number, revision: number][];

beforeEach(() => {
  clock = new ManualClock();
  startedMs = clock.nowMs();
  revision = 1;
  isLeader = true;
  rejection = undefined;
  proposed = [];
});

function start(retention: AutoCompaction): () => void {
  return autoCompact(retention, {
    clock,
    logger: silentLogger,
    isLeader: () => isLeader,
    currentRevision: () => revision,
    compact: (request, reply) => {
      proposed.push([Math.round((clock.nowMs() - startedMs) / minuteMs), request.revision]);
      if (rejection === undefined) reply.encoded(Buffer.alloc(0));
      else reply.fail(rejection);
    },
  });
}

/** Advances time by whole minutes, with one new revision per minute. */
function pass(minutes: number): void {
  for (let i = 0; i < minutes; i++) {
    clock.advance(minuteMs - 1);
    revision++;
    clock.advance(1);
  }
}

describe('periodic mode', () => {
  test('with 1 h retention, waits an hour and then compacts hourly to the oldest of 11 samples', () => {
    start({ mode: 'periodic', periodMs: hourMs });
    pass(59);
    expect(proposed).toEqual([]);
    pass(181);
    expect(proposed).toEqual([
      [60, 1],
      [120, 55],
      [180, 115],
      [240, 175],
    ]);
  });

  test('with 10 min retention, compacts every 10 min to the oldest of 11 samples', () => {
    start({ mode: 'periodic', periodMs: 10 * minuteMs });
    pass(30);
    expect(proposed).toEqual([
      [10, 1],
      [20, 10],
      [30, 20],
    ]);
  });

  test('with 24 h retention, waits a day and then compacts hourly to the oldest retained sample', () => {
    start({ mode: 'periodic', periodMs: 24 * hourMs });
    pass(24 * 60 - 1);
    expect(proposed).toEqual([]);
    pass(2 * 60 + 1);
    expect(proposed).toEqual([
      [1440, 1],
      [1500, 55],
      [1560, 115],
    ]);
  });

  test('retries a failure after 10% of the period, with the oldest sample at that time', () => {
    start({ mode: 'periodic', periodMs: hourMs });
    rejection = new KvError('timeout');
    pass(66);
    rejection = undefined;
    pass(66);
    expect(proposed).toEqual([
      [60, 1],
      [66, 1],
      [72, 7],
      [132, 67],
    ]);
  });

  test('treats an already compacted revision as success', () => {
    start({ mode: 'periodic', periodMs: hourMs });
    rejection = new KvError('compacted');
    pass(120);
    expect(proposed).toEqual([
      [60, 1],
      [120, 55],
    ]);
  });

  test('a follower proposes nothing but keeps sampling, so it can compact once it becomes the leader', () => {
    start({ mode: 'periodic', periodMs: hourMs });
    isLeader = false;
    pass(90);
    expect(proposed).toEqual([]);
    isLeader = true;
    pass(6);
    expect(proposed).toEqual([[96, 31]]);
  });

  test('proposes nothing while there are no writes or after it is stopped', () => {
    const stop = start({ mode: 'periodic', periodMs: hourMs });
    clock.advance(5 * hourMs);
    expect(proposed).toEqual([[60, 1]]);
    stop();
    pass(300);
    expect(proposed).toHaveLength(1);
  });
});

describe('revision mode', () => {
  test('compacts every 5 min to the retained number of revisions, never to the same revision twice', () => {
    start({ mode: 'revision', revisions: 10 });
    pass(20);
    expect(proposed).toEqual([
      [10, 1],
      [15, 6],
      [20, 11],
    ]);
    clock.advance(hourMs);
    expect(proposed).toHaveLength(3);
  });

  test('retries a failure after 5 min, and proposes nothing on a follower', () => {
    start({ mode: 'revision', revisions: 3 });
    rejection = new KvError('timeout');
    pass(5);
    rejection = undefined;
    isLeader = false;
    pass(5);
    isLeader = true;
    pass(5);
    expect(proposed).toEqual([
      [5, 3],
      [15, 13],
    ]);
  });
});
