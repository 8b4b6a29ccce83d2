import { getEventListeners } from 'node:events';
import { describe, expect, test } from 'vitest';
import { sleep } from './clock.ts';
import { ManualClock, settled } from './testing/index.ts';
import { Wakeup } from './wakeup.ts';

/** Returns a function that tells whether `promise` has resolved. */
function observe(promise: Promise<void>): () => Promise<boolean> {
  let isResolved = false;
  void promise.then(() => {
    isResolved = true;
  });
  return () => settled().then(() => isResolved);
}

describe.each<[string, typeof sleep]>([
  ['sleep', sleep],
  ['Wakeup.waitAtMost', (clock, delayMs, signal) => new Wakeup().waitAtMost(clock, delayMs, signal)],
])('%s', (_name, wait) => {
  test('resolves after the delay, and removes its abort listener', async () => {
    const clock = new ManualClock();
    const { signal } = new AbortController();
    const isResolved = observe(wait(clock, 100, signal));
    clock.advance(99);
    expect(await isResolved()).toBe(false);
    clock.advance(1);
    expect(await isResolved()).toBe(true);
    expect(getEventListeners(signal, 'abort')).toEqual([]);
  });

  test('resolves if the signal is aborted during or before the call', async () => {
    const clock = new ManualClock();
    const controller = new AbortController();
    const isResolved = observe(wait(clock, 100, controller.signal));
    controller.abort();
    expect(await isResolved()).toBe(true);
    expect(await observe(wait(clock, 100, controller.signal))()).toBe(true);
    expect(clock.timerCount).toBe(0);
  });
});

test('notify wakes all current waiters, but no later one', async () => {
  const wakeup = new Wakeup();
  const current = observe(Promise.all([wakeup.wait(), wakeup.waitAtMost(new ManualClock(), 100)]).then(() => {}));
  wakeup.notify();
  const later = observe(wakeup.wait());
  expect([await current(), await later()]).toEqual([true, false]);
});
