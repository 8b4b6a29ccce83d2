import { expect, test } from 'vitest';
import { TestClock } from './test-clock.ts';

function activeTimers(): number {
  return process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length;
}

test.each([0, 1_000])('only referenced timers keep the process alive after an advance of %d ms', async (ms) => {
  const clock = new TestClock();
  const timers = [clock.after(3_600_000, () => {}), clock.after(3_600_000, () => {})];
  timers[1]!.unref?.();
  if (ms > 0) await clock.advance(ms);
  const released = timers.map((timer) => {
    const before = activeTimers();
    timer.cancel();
    return before - activeTimers();
  });
  expect(released).toEqual([1, 0]);
});
