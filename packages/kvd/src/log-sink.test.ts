import { execFileSync } from 'node:child_process';
import { closeSync, constants, mkdtempSync, openSync, readSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { FileSink } from './log-sink.ts';

/** A sink on a disk with a limited number of free bytes. */
function onDisk(freeBytes: number) {
  const disk = { freeBytes, text: '' };
  const resumed: number[] = [];
  const write = (_fd: number, bytes: Buffer): number => {
    const taken = bytes.subarray(0, disk.freeBytes);
    if (taken.length === 0) throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
    disk.freeBytes -= taken.length;
    disk.text += String(taken);
    return taken.length;
  };
  const sink = new FileSink({ output: 'stderr', onResumed: (dropped) => resumed.push(dropped), write });
  return { disk, sink, resumed };
}

test('drops lines on a full disk and reports their count once writes succeed', () => {
  const { disk, sink, resumed } = onDisk(6);
  for (const line of ['one\n', 'two\n', 'three\n']) sink.write(line);
  expect(disk.text).toBe('one\ntw');
  disk.freeBytes = 100;
  sink.write('four\n');
  sink.write('five\n');
  expect(disk.text).toBe('one\ntw\nfour\nfive\n');
  expect(resumed).toEqual([2]);
});

test('loses no lines when a pipe is briefly full', () => {
  let tries = 0;
  const write = (_fd: number, bytes: Buffer): number => {
    if (++tries < 3) throw Object.assign(new Error('try again'), { code: 'EAGAIN' });
    return bytes.length;
  };
  new FileSink({ output: 'stderr', onResumed: () => expect.unreachable(), write }).write('line\n');
  expect(tries).toBe(3);
});

test('starts a new line if another writer may have left one unterminated', () => {
  const written: string[] = [];
  let mayBeTorn = false;
  const write = (_fd: number, bytes: Buffer): number => {
    written.push(String(bytes));
    return bytes.length;
  };
  const onResumed = (): void => expect.unreachable();
  const sink = new FileSink({ output: 'stderr', onResumed, write, mayBeTorn: () => mayBeTorn });
  sink.write('one\n');
  mayBeTorn = true;
  sink.write('two\n');
  expect(written).toEqual(['one\n', '\ntwo\n']);
});

describe('a named pipe', () => {
  let directory: string;
  let pipe: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'kvd-log-'));
    pipe = join(directory, 'pipe');
    execFileSync('mkfifo', [pipe]);
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  test('rejects a pipe without a reader', () => {
    expect(() => new FileSink({ output: pipe, onResumed: () => {} })).toThrow(
      `${pipe} is a socket, or a pipe without a reader`,
    );
  });

  test('drops lines instead of blocking when the reader hangs', () => {
    const reader = openSync(pipe, constants.O_RDWR);
    try {
      const resumed: number[] = [];
      const sink = new FileSink({ output: pipe, onResumed: (dropped) => resumed.push(dropped) });
      const line = `${'x'.repeat(1_023)}\n`;
      for (let i = 0; i < 100; i++) sink.write(line);
      expect(readSync(reader, Buffer.alloc(1024 * 1024))).toBe(64 * 1024);
      sink.write(line);
      expect(resumed).toEqual([36]);
    } finally {
      closeSync(reader);
    }
  });
});
