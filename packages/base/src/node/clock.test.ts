import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import type { Clock } from '../clock.ts';
import { backgroundClock, clockOf, hostClock, nodeClock, timeoutMsMax } from './clock.ts';

describe('with fake timers', () => {
  let clock: Clock;
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
    clock = clockOf({ nowMs: () => performance.now(), setTimeout, clearTimeout });
  });
  afterEach(() => {
    vi.useRealTimers();
  });

  test.each([2 ** 31, 2 ** 32, 9e12])('a timer of %d ms fires exactly once and not early', (delayMs) => {
    let fired = 0;
    clock.after(delayMs, () => fired++);
    // Advance in steps, because the fake timers have the same 2^31 ms limit.
    let passedMs = 0;
    while (passedMs + timeoutMsMax < delayMs) {
      vi.advanceTimersByTime(timeoutMsMax);
      passedMs += timeoutMsMax;
      expect(fired).toBe(0);
    }
    vi.advanceTimersByTime(delayMs - passedMs - 1);
    expect(fired).toBe(0);
    vi.advanceTimersByTime(2);
    expect(fired).toBe(1);
  });

  test('a canceled timer does not fire, even between two segments of a long delay', () => {
    let fired = 0;
    const timer = clock.after(2 ** 32, () => fired++);
    vi.advanceTimersByTime(timeoutMsMax + 1);
    timer.cancel();
    vi.advanceTimersByTime(timeoutMsMax);
    vi.advanceTimersByTime(timeoutMsMax);
    expect(fired).toBe(0);
    expect(vi.getTimerCount()).toBe(0);
    timer.cancel();
  });

  test('canceling a timer that has fired does nothing', () => {
    let fired = 0;
    const timer = clock.after(5, () => fired++);
    vi.advanceTimersByTime(6);
    timer.cancel();
    expect(fired).toBe(1);
  });
});

test('never passes a negative delay to setTimeout after the process was paused', () => {
  let nowMs = 0;
  const delays: number[] = [];
  const after = (_fn: () => void, delayMs: number): NodeJS.Timeout => {
    delays.push(delayMs);
    return undefined as never;
  };
  clockOf({ nowMs: () => (nowMs += 50), setTimeout: after, clearTimeout }).after(10, () => {});
  expect(delays).toEqual([0]);
});

test.each(Object.entries({ nodeClock, backgroundClock, hostClock }))(
  '%s keeps running when a test fakes the global timers and Date',
  async (_name, clock) => {
    vi.useFakeTimers();
    try {
      vi.setSystemTime(0);
      const beganMs = clock.nowMs();
      await new Promise<void>((resolve) => {
        clock.after(2, resolve);
      });
      await new Promise<void>((resolve) => {
        clock.soon(resolve);
      });
      expect(clock.nowMs() - beganMs).toBeGreaterThanOrEqual(2);
      expect(clock.wallMs()).toBeGreaterThan(1e12);
    } finally {
      vi.useRealTimers();
    }
  },
);

describe('when Date.now and performance.now were replaced before the import', () => {
  let loadCount = 0;
  async function loadClock(): Promise<Clock> {
    const url = new URL(`./clock.ts?load=${++loadCount}`, import.meta.url).href;
    return ((await import(url)) as typeof import('./clock.ts')).nodeClock;
  }
  afterEach(() => {
    vi.useRealTimers();
    vi.restoreAllMocks();
  });

  test('the clock ignores fake timers', async () => {
    const realMs = Date.now();
    // Recent versions of Jest's fake timers also modify the real performance object.
    vi.spyOn(performance, 'now').mockReturnValue(0);
    vi.useFakeTimers({ now: 0 });
    const clock = await loadClock();
    const [wallMs, nowMs] = [clock.wallMs(), clock.nowMs()];
    await new Promise<void>((resolve) => clock.soon(() => clock.after(5, resolve)));
    expect(wallMs).toBeGreaterThanOrEqual(realMs);
    expect(clock.wallMs()).toBeGreaterThan(wallMs);
    expect(clock.nowMs()).toBeGreaterThanOrEqual(nowMs + 5);
  });

  test('the clock follows a Date.now that is shifted but keeps running', async () => {
    const { now } = Date;
    vi.spyOn(Date, 'now').mockImplementation(() => now() + 3_600_000);
    expect((await loadClock()).wallMs() - now()).toBeGreaterThan(3_000_000);
  });
});

test('never fires before its delay has passed on the monotonic clock', async () => {
  const delays = [0, 0.2, 0.9, 1, 1.5, 2.3, 5.7, 11.1];
  const early = await Promise.all(
    delays.map(
      (delayMs) =>
        new Promise<number>((resolve) => {
          const startMs = nodeClock.nowMs();
          nodeClock.after(delayMs, () => resolve(delayMs - (nodeClock.nowMs() - startMs)));
        }),
    ),
  );
  expect(early.filter((ms) => ms > 0)).toEqual([]);
});

test('soon runs on a later event loop iteration, after microtasks', async () => {
  const order: string[] = [];
  await new Promise<void>((resolve) => {
    nodeClock.soon(() => {
      order.push('soon');
      resolve();
    });
    void Promise.resolve().then(() => order.push('microtask'));
    order.push('now');
  });
  expect(order).toEqual(['now', 'microtask', 'soon']);
});

test('wall time is in milliseconds since the Unix epoch', () => {
  expect(Math.abs(nodeClock.wallMs() - Date.now())).toBeLessThan(1_000);
});
