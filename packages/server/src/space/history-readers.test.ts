import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { HistoryReaders } from './history-readers.ts';

test('holds an old revision during a paginated read and for 10 to 20 s afterward', () => {
  const clock = new ManualClock();
  const readers = new HistoryReaders(clock, () => undefined);
  expect(readers.oldest()).toBe(undefined);
  for (let page = 0; page < 6; page++) {
    readers.read(50);
    readers.read(70);
    clock.advance(9_000);
    expect(readers.oldest()).toBe(50);
  }
  clock.advance(1_000);
  expect(readers.oldest()).toBe(50);
  clock.advance(20_000);
  expect(readers.oldest()).toBe(undefined);
});

test('holds all history at startup and after a leader change, for as long as a read would', () => {
  const clock = new ManualClock();
  const readers = new HistoryReaders(clock, () => undefined);
  let changed = (_leader: bigint): void => {};
  readers.awaitReaders({
    onChange(listener) {
      changed = listener;
    },
  });
  for (const leader of [1n, 2n]) {
    clock.advance(9_999);
    expect([readers.oldest(), readers.report]).toEqual([1, 1]);
    clock.advance(20_000);
    expect(readers.oldest()).toBe(undefined);
    changed(leader);
  }
});

test('holds the history that a lagging watch still needs', () => {
  const readers = new HistoryReaders(new ManualClock(), () => 40);
  readers.read(50);
  expect(readers.oldest()).toBe(40);
});

test('reports local reads and lagging watches, but not the reports of other members', () => {
  let missed: number | undefined;
  const readers = new HistoryReaders(new ManualClock(), () => missed);
  readers.reported(2n, 10);
  expect(readers.report).toBe(0);
  readers.read(50);
  expect(readers.report).toBe(50);
  missed = 40;
  readers.tick();
  expect(readers.report).toBe(40);
});

test('honors the report of a member until it is withdrawn or expires', () => {
  const clock = new ManualClock();
  const readers = new HistoryReaders(clock, () => undefined);
  readers.reported(2n, 10);
  readers.reported(3n, 20);
  expect(readers.oldest()).toBe(10);
  readers.reported(2n, 0);
  clock.advance(10_000);
  readers.tick();
  expect(readers.oldest()).toBe(20);
  clock.advance(1);
  readers.tick();
  expect(readers.oldest()).toBe(undefined);
});
