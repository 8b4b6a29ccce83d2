import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { nodeClock } from './clock.ts';
import { QuickReads, readByPool } from './quick-reads.ts';

const bytes = Buffer.from(Array.from({ length: 3_000_000 }, (_, i) => (i * 31) >>> 3));
let directory: string;
let fd: number;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quick-reads-'));
  writeFileSync(join(directory, 'file'), bytes);
  fd = openSync(join(directory, 'file'), 'r');
});

afterEach(() => {
  vi.restoreAllMocks();
  closeSync(fd);
  rmSync(directory, { recursive: true });
});

test('whoever reads, the bytes are those of the file, and fewer at its end', async () => {
  const reads = new QuickReads(fd);
  for (let position = 0; position < bytes.length + 20_000; position += 9_973) {
    for (const read of [reads.read.bind(reads), readByPool.bind(undefined, fd)]) {
      const target = Buffer.alloc(20_000);
      const count = await read(target, position);
      expect(target.subarray(0, count).equals(bytes.subarray(position, position + 20_000))).toBe(true);
    }
  }
});

test('other work has its turn while a long file is read', async () => {
  const reads = new QuickReads(fd);
  const target = Buffer.alloc(bytes.length);
  let hadTurn = false;
  setImmediate(() => {
    hadTurn = true;
  });
  while (!hadTurn) await reads.read(target, 0);
  expect(target.equals(bytes)).toBe(true);
});

test('the pool reads after two slow reads in a row, not after one', async () => {
  let [nowMs, stepMs] = [0, 0];
  vi.spyOn(nodeClock, 'nowMs').mockImplementation(() => {
    nowMs += stepMs;
    return nowMs;
  });
  const reads = new QuickReads(fd);
  /** Only reads of this thread look at the clock. */
  const reader = async (tookMs: number): Promise<'here' | 'pool'> => {
    const before = nowMs;
    stepMs = tookMs;
    await reads.read(Buffer.alloc(10), 0);
    return nowMs > before ? 'here' : 'pool';
  };
  const readers: string[] = [];
  for (const tookMs of [0.1, 0.01, 0.1, 0.1, 0.01, 0.01, 0.01, 0.01, 0.01]) readers.push(await reader(tookMs));
  expect(readers.join()).toBe('here,here,here,here,pool,pool,pool,pool,here');
});

test('a read that fails rejects, on this thread too', async () => {
  const folder = openSync(directory, 'r');
  const reads = new QuickReads(folder);
  for (let i = 0; i < 3; i++) await expect(reads.read(Buffer.alloc(10), 0)).rejects.toThrow('EISDIR');
  closeSync(folder);
});
