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

test('memory fits its rows, and that of a size which nobody asks for makes room', () => {
  const memory = new AnswerMemory();
  const use = (rowBytes: number, count: number): ArrayBuffer[] => {
    const pieces = Array.from({ length: count }, () => memory.take(rowBytes)!);
    for (const piece of pieces) memory.returned(piece);
    memory.giveBack(pieces.map((piece) => Buffer.from(piece)));
    return pieces;
  };
  const [small] = use(megabyte, 1);
  expect(small!.byteLength).toBeLessThan(2 * megabyte);
  const large = use(8 * megabyte, 20);
  expect(large[0]!.byteLength).toBeGreaterThan(8 * megabyte);
  expect(memory.take(8 * megabyte)).toBe(large.at(-1));
  expect(memory.take(megabyte)).not.toBe(small);
});

test('unused memory is kept for some seconds after the last list', () => {
  const memory = new AnswerMemory();
  const first = memory.take(megabyte)!;
  memory.returned(first);
  memory.giveBack([Buffer.from(first)]);
  vi.advanceTimersByTime(9_000);
  const again = memory.take(megabyte)!;
  expect(again).toBe(first);
  memory.returned(again);
  memory.giveBack([Buffer.from(again)]);
  vi.advanceTimersByTime(9_000);
  expect(memory.take(megabyte)).toBe(first);
  memory.returned(first);
  memory.giveBack([Buffer.from(first)]);
  vi.advanceTimersByTime(10_000);
  expect(memory.take(megabyte)).not.toBe(first);
});
