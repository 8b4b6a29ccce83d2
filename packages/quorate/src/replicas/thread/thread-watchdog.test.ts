import { type Clock, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test, vi } from 'vitest';
import { ThreadWatchdog } from './thread-replica.ts';

test('does not blame the thread for a blocked application or a suspended process', async () => {
  const base = new ManualClock();
  // Each timer fires an hour late, and before the batches that are waiting have been read.
  const hourMs = 3_600_000;
  const clock: Clock = {
    nowMs: () => base.nowMs(),
    wallMs: () => base.wallMs(),
    soon: (fn) => base.soon(fn),
    after: (_delayMs, fn) => base.after(hourMs, fn),
  };
  const warn = vi.fn();
  const watchdog = new ThreadWatchdog({ clock, logger: { ...silentLogger, warn }, isInspected: () => false });
  watchdog.phase = 'running';
  for (let i = 0; i < 10; i++) {
    await base.run(hourMs);
    expect(watchdog.isStalled).toBe(false);
    watchdog.reset();
  }
  expect(warn.mock.calls).toEqual([]);
});
