import { Problems, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { heapLimitIn, type MemoryUse, watchMemory } from './memory-monitor.ts';

const mebibyte = 1024 ** 2;

test('reports sustained memory use near the limit, with the likely consumers', () => {
  const clock = new ManualClock();
  const problems = new Problems({ clock, logger: silentLogger });
  const heap = { usedBytes: 95 * mebibyte, limitBytes: 100 * mebibyte };
  let container: MemoryUse | undefined;
  const content = () => ({ watches: 50_000 });
  const sources = { heap: () => ({ ...heap }), container: () => container };
  const stop = watchMemory({ clock, meter: silentMeter, problems, content, sources });
  clock.advance(2_000);
  // The spike was garbage and has been collected.
  heap.usedBytes = 20 * mebibyte;
  clock.advance(1_000);
  heap.usedBytes = 95 * mebibyte;
  clock.advance(2_000);
  expect(problems.current).toEqual([]);
  clock.advance(10_000);
  expect(problems.current).toMatchObject([
    { level: 'error', message: expect.stringContaining('the heap is almost full'), facts: { watches: 50_000 } },
  ]);
  heap.usedBytes = 20 * mebibyte;
  container = { usedBytes: 90 * mebibyte, limitBytes: 100 * mebibyte };
  clock.advance(10_000);
  expect(problems.current).toMatchObject([{ message: expect.stringContaining('the container is almost full') }]);
  stop();
  expect(clock.timerCount).toBe(0);
});

test('reads the memory usage of the real process', () => {
  const clock = new ManualClock();
  const problems = new Problems({ clock, logger: silentLogger });
  let limitBytes = 0;
  const gauge = () => ({ set: (value: number) => (limitBytes = value) });
  watchMemory({ clock, meter: { ...silentMeter, gauge }, problems, content: () => ({}) })();
  expect(limitBytes).toBeGreaterThan(10 * mebibyte);
});

test('uses the last --max-old-space-size option as the heap limit', () => {
  const options = '--max-old-space-size=100 --enable-source-maps --max_old_space_size 200';
  expect(heapLimitIn(options)).toBe(200 * mebibyte);
  expect(heapLimitIn('--max-semi-space-size=32')).toBe(Number.POSITIVE_INFINITY);
});
