import { expect, test } from 'vitest';
import { SliceQueue } from './slice-queue.ts';

/**
 * A fake event loop. Each turn runs the callbacks from `soon`, then I/O that arrived since the last
 * turn.
 */
class Turns {
  /** Simulates I/O that is read at the start of the next turn. */
  readonly arrived: (() => void)[] = [];
  #soon: (() => void)[] = [];

  readonly clock = {
    nowMs: () => 0,
    wallMs: () => 0,
    after: () => ({ cancel: () => {} }),
    soon: (fn: () => void) => {
      this.#soon.push(fn);
    },
  };

  /** Returns false if nothing was scheduled. */
  turn(): boolean {
    const due = [...this.#soon, ...this.arrived.splice(0)];
    this.#soon = [];
    for (const fn of due) fn();
    return due.length > 0;
  }
}

test('runs one slice every other event loop turn, round-robin across calls', () => {
  const turns = new Turns();
  const queue = new SliceQueue(turns.clock);
  const ran: string[] = [];
  const long = (name: string, slices: number): void => {
    queue.add(() => {
      ran.push(name);
      if (slices > 1) long(name, slices - 1);
    });
  };
  long('a', 3);
  long('b', 2);
  long('c', 1);
  const perTurn: number[] = [];
  for (let before = 0; turns.turn(); before = ran.length) perTurn.push(ran.length - before);
  expect(ran.join('')).toBe('abcaba');
  expect(perTurn).toEqual([0, 1, 0, 1, 0, 1, 0, 1, 0, 1, 0, 1]);
});

test('keeps running other slices after one throws', () => {
  const turns = new Turns();
  const queue = new SliceQueue(turns.clock);
  let ran = 0;
  queue.add(() => {
    throw new Error('broken');
  });
  queue.add(() => {
    ran++;
  });
  turns.turn();
  expect(() => turns.turn()).toThrow('broken');
  turns.turn();
  expect(turns.turn()).toBe(true);
  expect(ran).toBe(1);
  queue.add(() => {
    ran++;
  });
  turns.turn();
  expect(turns.turn()).toBe(true);
  expect(ran).toBe(2);
});

test('handles requests that arrive during a slice before running the next slice', () => {
  const turns = new Turns();
  const queue = new SliceQueue(turns.clock);
  const ran: string[] = [];
  const long = (slices: number): void => {
    queue.add(() => {
      ran.push(`slice ${slices}`);
      turns.arrived.push(() => ran.push(`request during ${slices}`));
      if (slices > 1) long(slices - 1);
    });
  };
  long(2);
  while (turns.turn()) if (ran.length > 9) break;
  expect(ran).toEqual(['slice 2', 'request during 2', 'slice 1', 'request during 1']);
});
