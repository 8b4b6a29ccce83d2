import { silentMeter } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { expect, test } from 'vitest';
import { PromMeter } from '../prometheus.ts';
import { observeFileDescriptors, watchEventLoop } from './process-metrics.ts';

test('reports plausible file descriptor usage and limit', async () => {
  const meter = new PromMeter({ processMetrics: false });
  observeFileDescriptors(meter);
  const text = await meter.text();
  const used = Number(/^os_fd_used (\d+)$/m.exec(text)?.[1]);
  const limit = Number(/^os_fd_limit (\d+)$/m.exec(text)?.[1]);
  expect(used).toBeGreaterThan(2);
  expect(limit).toBeGreaterThan(used);
});

test('records the duration of an event loop stall among many short iterations', async () => {
  const meter = new PromMeter({ processMetrics: false });
  let isBlocked = false;
  const delayMs = await new Promise<number>((resolve) => {
    const stop = watchEventLoop(nodeClock, meter, (delay) => {
      if (isBlocked) {
        stop();
        resolve(delay);
        return;
      }
      // Block after 500 ms of sampling, so that there are short iterations too.
      isBlocked = true;
      const blockedUntilMs = performance.now() + 300;
      while (performance.now() < blockedUntilMs);
    });
  });
  expect(delayMs).toBeGreaterThan(280);
  const text = await meter.text();
  const within = (bound: string): number => {
    const row = text
      .split('\n')
      .find((line) => line.startsWith(`quorate_event_loop_delay_seconds_bucket{le="${bound}"}`));
    return Number(row?.split(' ')[1]);
  };
  const count = Number(/^quorate_event_loop_delay_seconds_count (\d+)$/m.exec(text)?.[1]);
  const sum = Number(/^quorate_event_loop_delay_seconds_sum (\S+)$/m.exec(text)?.[1]);
  expect(count).toBeGreaterThan(1);
  expect(within('+Inf')).toBe(count);
  // The longest delay is above this bucket bound, but not all are.
  expect(within('0.256')).toBeLessThan(count);
  expect(within('0.256')).toBeGreaterThan(0);
  expect(sum).toBeGreaterThanOrEqual((delayMs / 1000) * 0.99);
});

test('stops recording event loop delay once stopped', async () => {
  const delays: number[] = [];
  const stop = watchEventLoop(nodeClock, silentMeter, (delay) => delays.push(delay));
  stop();
  const later: number[] = [];
  await new Promise<void>((resolve) => {
    const other = watchEventLoop(nodeClock, silentMeter, (delay) => {
      later.push(delay);
      if (later.length < 2) return;
      other();
      resolve();
    });
  });
  expect(delays).toEqual([]);
});
