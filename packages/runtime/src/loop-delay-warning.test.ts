import type { LogFields } from '@quorate/base';
import { expect, test } from 'vitest';
import { type EventLoop, warnOfLoopDelay, warnOfOwnerStall } from './loop-delay-warning.ts';

/** An event loop whose timers fire only between its tasks. */
class FakeLoop implements EventLoop {
  readonly warnings: [string, LogFields | undefined][] = [];
  isDebugged = false;
  #nowMs = 0;
  #activeMs = 0;
  readonly #timers = new Set<{ readonly dueMs: number; readonly fn: () => void }>();

  readonly clock: EventLoop['clock'] = {
    nowMs: () => this.#nowMs,
    after: (delayMs, fn) => {
      const timer = { dueMs: this.#nowMs + delayMs, fn };
      this.#timers.add(timer);
      return { cancel: () => void this.#timers.delete(timer) };
    },
  };

  activeMs = (): number => this.#activeMs;
  isInspected = (): boolean => this.isDebugged;

  watch(monitor = warnOfLoopDelay): () => void {
    return monitor({ warn: (message, fields) => void this.warnings.push([message, fields]) }, this);
  }

  /** Alternates between a task and an idle gap. */
  run(seconds: number, { taskMs, gapMs }: Record<'taskMs' | 'gapMs', number>): void {
    for (const endMs = this.#nowMs + 1_000 * seconds; this.#nowMs < endMs; ) {
      this.#activeMs += taskMs;
      this.suspend(taskMs);
      for (let ms = 0; ms < gapMs; ms++) this.suspend(1);
    }
  }

  /** Lets time pass without running anything, and then fires the timers that are due. */
  suspend(ms: number): void {
    this.#nowMs += ms;
    for (const timer of this.#timers) if (timer.dueMs <= this.#nowMs && this.#timers.delete(timer)) timer.fn();
  }
}

const idle = { taskMs: 0, gapMs: 1_000 };
const busy = { taskMs: 30, gapMs: 13 };

function watched(): FakeLoop {
  const loop = new FakeLoop();
  loop.watch();
  return loop;
}

test.each([
  { load: '5 ms tasks', seconds: 240, taskMs: 5, gapMs: 2 },
  { load: '30 ms tasks', seconds: 45, ...busy },
  { load: 'a block of 2 s every 30 s', seconds: 120, taskMs: 2_000, gapMs: 28_000 },
])('warns under $load, and names the option', ({ seconds, ...tasks }) => {
  const loop = watched();
  loop.run(seconds, tasks);
  expect(loop.warnings).toEqual([[expect.stringContaining('thread: true'), { meanDelayMs: expect.any(Number) }]]);
});

test('warns once for all members on a loop', () => {
  const loop = watched();
  loop.watch();
  loop.run(100, busy);
  loop.watch();
  loop.run(100, busy);
  expect(loop.warnings).toHaveLength(1);
});

test.each<[string, (loop: FakeLoop) => void]>([
  ['short tasks', (loop) => loop.run(300, { taskMs: 1, gapMs: 1 })],
  ['a busy startup', (loop) => loop.run(28, busy)],
  [
    'one long pause',
    (loop) => {
      loop.run(30, idle);
      loop.run(1, { taskMs: 3_600_000, gapMs: 1 });
    },
  ],
  ['a pause every few minutes', (loop) => loop.run(1_000, { taskMs: 2_000, gapMs: 120_000 })],
  [
    'a host that is suspended repeatedly',
    (loop) => {
      for (let i = 0; i < 20; i++) {
        loop.run(10, idle);
        loop.suspend(600_000);
      }
    },
  ],
  [
    'breakpoints',
    (loop) => {
      loop.isDebugged = true;
      loop.run(300, { taskMs: 15_000, gapMs: 100 });
    },
  ],
])('does not warn of %s', (_, scenario) => {
  const loop = watched();
  scenario(loop);
  loop.run(60, idle);
  expect(loop.warnings).toEqual([]);
});

test('does not warn after it is stopped', () => {
  const loop = new FakeLoop();
  const stop = loop.watch();
  loop.run(20, busy);
  stop();
  loop.run(100, busy);
  expect(loop.warnings).toEqual([]);
});

test.each([
  { load: 'one block of 2 s', taskMs: 2_000, gapMs: 60_000, count: 1 },
  { load: '200 ms tasks', taskMs: 200, gapMs: 10, count: 1 },
  { load: '30 ms tasks', ...busy, count: 0 },
  { load: 'a block of 500 ms every 10 s', taskMs: 500, gapMs: 10_000, count: 0 },
  { load: 'breakpoints', taskMs: 5_000, gapMs: 10, isDebugged: true, count: 0 },
])('the owner of a directory gets $count warnings for $load', ({ count, isDebugged = false, ...tasks }) => {
  const loop = Object.assign(new FakeLoop(), { isDebugged });
  loop.watch(warnOfOwnerStall);
  loop.suspend(60_000);
  loop.run(60, tasks);
  expect(loop.warnings.map(([message]) => message)).toEqual(Array(count).fill(expect.stringContaining('thread: true')));
});
