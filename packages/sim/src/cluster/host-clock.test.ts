import { expect, test } from 'vitest';
import { Scheduler } from '../scheduler.ts';
import { HostClock } from './host-clock.ts';

test('timers follow the local rate, even if it changes, and ignore jumps of the wall clock', async () => {
  const scheduler = new Scheduler();
  const host = new HostClock(scheduler);
  const clock = host.forProcess((run) => run);
  const startMs = clock.wallMs();
  const fired: number[][] = [];
  clock.after(1_000, () => fired.push([scheduler.nowMs, clock.nowMs(), clock.wallMs() - startMs].map(Math.round)));
  scheduler.after(500, () => {
    host.setRate(0.5);
    host.wallOffsetMs = -60_000;
  });
  await scheduler.run(5_000);
  expect(fired).toEqual([[1_500, 1_000, -59_000]]);
});

test('time passes during a delay that is smaller than the precision of the clock', async () => {
  const scheduler = new Scheduler();
  const clock = new HostClock(scheduler).forProcess((run) => run);
  await scheduler.run(1_000);
  let firedMs = 0;
  clock.after(1e-14, () => (firedMs = clock.nowMs()));
  await scheduler.run(1_001);
  expect(firedMs).toBeGreaterThan(1_000);
});

test('a timer that is almost due when the host is suspended waits without spinning', async () => {
  const scheduler = new Scheduler();
  const host = new HostClock(scheduler);
  let firedMs = 0;
  host.forProcess((run) => run).after(100.001, () => (firedMs = scheduler.nowMs));
  scheduler.after(100, () => host.suspend());
  scheduler.after(200, () => host.resume());
  await scheduler.run(1_000);
  expect(firedMs).toBeCloseTo(200, 1);
  expect(scheduler.eventCount).toBeLessThan(200);
});
