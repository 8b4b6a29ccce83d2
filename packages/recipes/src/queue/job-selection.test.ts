import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { WaitingJob } from './index-window.ts';
import { hashOf } from './index-window.ts';
import { rankOf, selectJobs } from './job-selection.ts';

function job(id: string, priority = 0): WaitingJob {
  return { id, key: id, state: 'ready', priority, atMicros: 0, hash: hashOf(id), seenMs: 0 };
}

const all = Array.from({ length: 100 }, (_, i) => job(`job-${i}`));

describe('job selection', () => {
  test('gives each worker a distinct rank for a job', () => {
    fc.assert(
      fc.property(fc.string(), fc.integer({ min: 1, max: 50 }), (id, count) => {
        const ranks = Array.from({ length: count }, (_, index) => rankOf(hashOf(id), { index, count }));
        expect(ranks.toSorted((a, b) => a - b)).toEqual([...ranks.keys()]);
      }),
    );
  });

  test('partitions the jobs among concurrent workers', () => {
    const chosen = [0, 1, 2].flatMap((index) => selectJobs(all, 100, { index, count: 3 }, () => 0).jobs);
    expect(new Set(chosen).size).toBe(100);
    expect(chosen).toHaveLength(100);
  });

  test('lets another worker steal a job after a delay', () => {
    const [one] = all as [WaitingJob];
    const next = { index: (one.hash + 1) % 3, count: 3 };
    const now = selectJobs([one], 1, next, () => 0);
    expect(now).toMatchObject({ jobs: [], wantsMore: true });
    expect(now.waitMs).toBeGreaterThan(0);
    expect(selectJobs([one], 1, next, () => -now.waitMs).jobs).toEqual([one]);
  });

  test('puts priority before worker preference', () => {
    const urgent = job('urgent', 1);
    const position = { index: (urgent.hash + 1) % 3, count: 3 };
    expect(selectJobs([urgent, ...all], 5, position, () => -1_000).jobs).toEqual([urgent]);
  });
});
