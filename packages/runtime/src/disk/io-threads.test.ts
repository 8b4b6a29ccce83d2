import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { closeSync, constants, mkdtempSync, openSync, readFileSync, rmSync, statSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fillThreadPool, needs } from '@quorate/base/testing';
import { describe, expect, onTestFinished, test } from 'vitest';
import { nodeFileCalls } from './file-calls.ts';
import { ioThreadCalls } from './io-threads.ts';
import { NodeDisk } from './node-disk.ts';

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-io-threads-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

/** Returns the path of a new FIFO. Opening it for reading blocks until it has a writer. */
function newFifo(): string {
  const path = join(newDirectory(), 'fifo');
  execFileSync('mkfifo', [path]);
  return path;
}

/** Makes every kind of call, and returns the outcomes. */
async function exercise(disk: NodeDisk, root: string): Promise<unknown[]> {
  const failure = (operation: Promise<unknown>): Promise<unknown> =>
    operation.catch(({ code, errno, syscall, message }) => [code, errno, syscall, message.replaceAll(root, '')]);
  await disk.makeDirectory('a/b');
  const file = await disk.create('a/b/spare');
  await file.write(0, Buffer.from('hello'));
  await file.truncate(4);
  await file.writeAndSync(4, [Buffer.from('!'), Buffer.alloc(8_192, 'x')]);
  await disk.rename('a/b/spare', 'a/segment');
  await disk.syncDirectory('a');
  symlinkSync('segment', join(root, 'a/link'));
  const outcomes = [
    ...[await file.size(), String(await file.read(2, 5)), String(await file.read(8_195, 10))],
    ...[await disk.list('a'), await disk.list('missing'), await disk.exists('a/link'), await disk.exists('missing')],
    ...['a/b', 'a/segment'].map((path) => statSync(join(root, path)).mode),
    (await disk.freeBytes()) > 0,
    await failure(disk.create('a/segment')),
    await failure(disk.open('a/link', { write: true })),
    await failure(disk.rename('missing', 'other')),
    await failure(disk.syncDirectory('missing')),
  ];
  await file.close();
  for (const path of ['a/segment', 'missing']) await disk.remove(path);
  return [...outcomes, await disk.list('a')];
}

test('transfers more than one call can hold, and leaves the buffers of the caller intact', async () => {
  const root = newDirectory();
  const file = await new NodeDisk(root, ioThreadCalls()).create('f');
  const chunks = [randomBytes(3_000_000), Buffer.from('pooled'), randomBytes(6_000_000)];
  await file.writeAndSync(0, chunks);
  const read = await file.read(0, 10_000_000);
  await file.close();
  const written = Buffer.concat(chunks);
  expect([written.length, read.equals(written), readFileSync(join(root, 'f')).equals(written)]).toEqual([
    9_000_006,
    true,
    true,
  ]);
});

test('rejects a failed write or sync with its error code', async () => {
  const calls = ioThreadCalls();
  const closed = 2 ** 30;
  await expect(calls.write(closed, [Buffer.from('x')], 0)).rejects.toMatchObject({ code: 'EBADF' });
  await expect(calls.sync(closed)).rejects.toMatchObject({ code: 'EBADF' });
});

describe('with blocked threads', needs('mkfifo'), () => {
  test("behaves like libuv's pool while that is full", async () => {
    const [pooled, threaded] = [newDirectory(), newDirectory()];
    const expected = await exercise(new NodeDisk(pooled, nodeFileCalls), pooled);
    onTestFinished(fillThreadPool());
    expect(await exercise(new NodeDisk(threaded, ioThreadCalls()), threaded)).toEqual(expected);
  });

  test('commits do not wait for a slow call of another kind', async () => {
    const [root, fifo, calls] = [newDirectory(), newFifo(), ioThreadCalls()];
    const file = await new NodeDisk(root, calls).create('f');
    const slow = calls.open(fifo, constants.O_RDONLY, 0);
    onTestFinished(async () => {
      const writer = openSync(fifo, 'r+');
      await calls.close(await slow);
      closeSync(writer);
      await file.close();
    });
    const groups = ['x', 'y', 'z'].map((letter) => letter.repeat(8_192));
    await Promise.all(groups.map((group, at) => file.writeAndSync(at * group.length, [Buffer.from(group)])));
    await file.sync();
    expect(readFileSync(join(root, 'f'), 'latin1')).toBe(groups.join(''));
  });
});
