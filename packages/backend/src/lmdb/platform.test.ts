import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { StorageError } from '@quorate/base';
import { describe, expect, onTestFinished, test } from 'vitest';
import { quietFactory } from '../testing/quiet-factory.ts';
import { walkLmdbFile } from './pages/walk.ts';
import { assertSupportedPlatform } from './platform.ts';

test.each(['x64', 'arm64', 'ppc64', 'riscv64'])('accepts little-endian %s', (architecture) => {
  expect(() => assertSupportedPlatform(architecture, 'LE')).not.toThrow();
});

test.each([
  ['ia32', 'LE', '32-bit (ia32)'],
  ['s390x', 'BE', 'big-endian (s390x)'],
] as const)('rejects %s', (architecture, byteOrder, reason) => {
  expect(() => assertSupportedPlatform(architecture, byteOrder)).toThrow(`this one is ${reason}`);
});

describe('on 32-bit ARM', () => {
  function emulateArm(): void {
    const real = process.arch;
    Object.defineProperty(process, 'arch', { value: 'arm' });
    onTestFinished(() => void Object.defineProperty(process, 'arch', { value: real }));
  }

  test('no store is created', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-platform-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    emulateArm();
    const opening = quietFactory(directory).open('db');
    await expect(opening).rejects.toThrow(StorageError);
    await expect(opening).rejects.toThrow('requires a 64-bit, little-endian build of Node.js');
    expect(readdirSync(directory)).toEqual([]);
  });

  test('an existing store is not reported as corrupt', async () => {
    // With 32-bit page numbers, the magic number is at offset 16 instead of 24.
    const bytes = Buffer.alloc(8_192);
    for (const page of [0, 4_096]) bytes.writeUInt32LE(0xbeefc0de, page + 16);
    const file = {
      size: async () => bytes.length,
      read: async (offset: number, length: number) => bytes.subarray(offset, offset + length),
    };
    const problems: string[] = [];
    emulateArm();
    const walk = walkLmdbFile(file, { onRow: () => {}, onProblem: (_offset, reason) => void problems.push(reason) });
    await expect(walk).rejects.toThrow('this one is 32-bit (arm)');
    expect(problems).toEqual([]);
  });
});
