import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { AnswerMemory } from './answer-memory.ts';

const megabyte = 1024 * 1024;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test('memory is used again once its rows are given back, and not before', () => {
  const memory = new AnswerMemory();
  const first = memory.take(megabyte)!;
  const rows = Buffer.from(first);
  // Taken for rows that have not come yet: giving it back says nothing.
  memory.giveBack([rows]);
  expect(memory.take(megabyte)).not.toBe(first);
  memory.returned(first);
  expect(memory.take(megabyte)).not.toBe(first);
  // Rows that were missing lie between two parts of the others.
  memory.giveBack([rows.subarray(0, 100), Buffer.from('missing'), rows.subarray(100)]);
  expect(memory.take(megabyte)).toBe(first);
  expect(memory.take(megabyte)).not.toBe(first);
});

test('memory from elsewhere is never handed out, though it may be as large', () => {
  const memory = new AnswerMemory();
  const foreign = new ArrayBuffer(memory.take(megabyte)!.byteLength);
  memory.giveBack([Buffer.from(foreign), Buffer.from('in a pool')]);
  expect(memory.take(megabyte)).not.toBe(foreign);
});

test('short slices, and such with a very large row, get none', () => {
  const memory = new AnswerMemory();
  expect(memory.take(100_000)).toBe(undefined);
  expect(memory.take(9 * megabyte)).toBe(undefined);
});

/** Takes so many pieces at once, and gives them back. */
function use(memory: AnswerMemory, rowBytes: number, count = 1): ArrayBuffer[] {
  const pieces = Array.from({ length: count }, () => memory.take(rowBytes)!);
  for (const piece of pieces) memory.returned(piece);
  memory.giveBack(pieces.map((piece) => Buffer.from(piece)));
  return pieces;
}

test('memory fits its rows, and all that was needed at once is used again', () => {
  const memory = new AnswerMemory();
  const large = new Set(use(memory, 8 * megabyte, 40));
  for (const piece of large) expect(piece.byteLength).toBeGreaterThan(8 * megabyte);
  expect(use(memory, megabyte)[0]!.byteLength).toBeLessThan(2 * megabyte);
  expect(use(memory, 5 * megabyte, 40).every((piece) => large.has(piece))).toBe(true);
});

test('memory goes when it was not needed for some seconds, though lists go on', () => {
  const memory = new AnswerMemory();
  const [unneeded, needed] = use(memory, megabyte, 2);
  for (let i = 0; i < 3; i++) {
    vi.advanceTimersByTime(4_000);
    expect(use(memory, megabyte)[0]).toBe(needed);
  }
  expect(use(memory, megabyte, 2).includes(unneeded!)).toBe(false);
  vi.advanceTimersByTime(10_000);
  expect(use(memory, megabyte, 2).includes(needed!)).toBe(false);
  vi.advanceTimersByTime(10_000);
  expect(vi.getTimerCount()).toBe(0);
});
