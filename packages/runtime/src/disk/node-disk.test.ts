import { createHash } from 'node:crypto';
import { constants, readFileSync } from 'node:fs';
import { mkdtemp, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type DiskFile, FatalError } from '@quorate/base';
import fc from 'fast-check';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { type FileCalls, nodeFileCalls } from './file-calls.ts';
import { NodeDisk } from './node-disk.ts';

let root: string;
let disk: NodeDisk;
const opened: DiskFile[] = [];

beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'quorate-node-disk-'));
  disk = new NodeDisk(root);
});
afterEach(async () => {
  for (const file of opened.splice(0)) await file.close();
  await rm(root, { recursive: true });
});

async function create(path: string, on: NodeDisk = disk): Promise<DiskFile> {
  const file = await on.create(path);
  opened.push(file);
  return file;
}

async function open(path: string, write: boolean): Promise<DiskFile> {
  const file = await disk.open(path, { write });
  opened.push(file);
  return file;
}

/** Returns a disk that has proved fast, so that it writes on the main thread, and then uses `calls`. */
async function fastDisk(calls: FileCalls): Promise<NodeDisk> {
  const current: FileCalls = { ...nodeFileCalls, write: async () => 1, writeNow: () => 1, sync: async () => {} };
  const fast = new NodeDisk(root, current, () => 0);
  const file = await create(`proof${opened.length}`, fast);
  for (let i = 0; i < 50; i++) await file.writeAndSync(0, [Buffer.of(1)]);
  Object.assign(current, calls);
  return fast;
}

/** Simulates short reads and writes, cycling through the sizes in `pieces`. */
function hesitant(pieces: readonly number[]): FileCalls {
  let turn = 0;
  const next = (limit: number): number => Math.min(limit, pieces[turn++ % pieces.length]!);
  return {
    ...nodeFileCalls,
    read: (fd, target, position) => nodeFileCalls.read(fd, target.subarray(0, next(target.length)), position),
    write: (fd, chunks, position) => {
      const all = Buffer.concat(chunks);
      return nodeFileCalls.write(fd, [all.subarray(0, next(all.length))], position);
    },
    writeNow: (fd, chunks, position) => {
      const all = Buffer.concat(chunks);
      return nodeFileCalls.writeNow(fd, [all.subarray(0, next(all.length))], position);
    },
  };
}

test('written bytes can be read through the same handle and after reopening', async () => {
  const file = await create('f');
  await file.write(0, Buffer.from('hello'));
  await file.writeAndSync(5, [Buffer.from(', '), Buffer.from('world')]);
  expect((await file.read(0, 100)).toString()).toBe('hello, world');
  expect((await (await open('f', false)).read(7, 3)).toString()).toBe('wor');
  expect(await file.size()).toBe(12);
});

test('writeAndSync issues an explicit sync on macOS and Windows', async () => {
  for (const [system, syncs] of [
    ['linux', 0],
    ['darwin', 2],
    ['win32', 2],
  ] as const) {
    let synced = 0;
    const sync = (fd: number): Promise<void> => {
      synced++;
      return nodeFileCalls.sync(fd);
    };
    const file = await create(system, new NodeDisk(root, { ...nodeFileCalls, sync }, undefined, system));
    await file.writeAndSync(0, [Buffer.from('a')]);
    await file.writeAndSync(1, [Buffer.from('b')]);
    expect(synced, system).toBe(syncs);
  }
});

test('creates files and directories with owner-only permissions', async () => {
  await disk.makeDirectory('a/b');
  await create('a/b/f');
  expect((await stat(join(root, 'a/b/f'))).mode & 0o777).toBe(0o600);
  expect((await stat(join(root, 'a'))).mode & 0o777).toBe(0o700);
  expect((await stat(join(root, 'a/b'))).mode & 0o777).toBe(0o700);
});

test('makeDirectory succeeds if the directory exists', async () => {
  await disk.makeDirectory('a');
  await disk.makeDirectory('a');
  expect(await disk.exists('a')).toBe(true);
});

test('create rejects an existing file, and open rejects a missing one', async () => {
  await create('f');
  await expect(disk.create('f')).rejects.toMatchObject({ code: 'EEXIST' });
  await expect(disk.open('g', { write: true })).rejects.toMatchObject({ code: 'ENOENT' });
});

test('does not follow symbolic links, including dangling ones', async () => {
  await writeFile(join(root, 'target'), 'secret');
  await symlink('target', join(root, 'link'));
  await symlink('nowhere', join(root, 'dangling'));
  await expect(disk.open('link', { write: false })).rejects.toMatchObject({ code: 'ELOOP' });
  await expect(disk.open('link', { write: true })).rejects.toMatchObject({ code: 'ELOOP' });
  await expect(disk.create('dangling')).rejects.toMatchObject({ code: 'EEXIST' });
  expect(await disk.exists('dangling')).toBe(true);
});

test('lists entries in sorted order, and treats a missing directory as empty', async () => {
  for (const name of ['b', 'a', 'c']) await create(name);
  await disk.makeDirectory('aa');
  expect(await disk.list('.')).toEqual(['a', 'aa', 'b', 'c']);
  expect(await disk.list('nowhere')).toEqual([]);
});

test('omits the metadata files of macOS from a listing', async () => {
  for (const name of ['a.wal', '._a.wal', '.DS_Store', '.b.wal']) await create(name);
  expect(await disk.list('.')).toEqual(['.b.wal', 'a.wal']);
});

test('rename replaces the target, and remove ignores a missing file', async () => {
  await (await create('old')).writeAndSync(0, [Buffer.from('old')]);
  await (await create('new')).writeAndSync(0, [Buffer.from('new')]);
  await disk.rename('new', 'old');
  expect(await disk.list('.')).toEqual(['old']);
  expect((await readFile(join(root, 'old'))).toString()).toBe('new');
  await disk.remove('old');
  await disk.remove('old');
  await disk.syncDirectory('.');
  expect(await disk.exists('old')).toBe(false);
});

test('a handle keeps writing to its file after a rename', async () => {
  const file = await create('spare');
  await disk.rename('spare', 'segment');
  await file.writeAndSync(0, [Buffer.from('x')]);
  expect((await readFile(join(root, 'segment'))).toString()).toBe('x');
});

test('truncate shrinks a file or extends it with zeros', async () => {
  const file = await create('f');
  await file.write(0, Buffer.from('hello'));
  await file.truncate(2);
  await file.truncate(4);
  await file.writeAndSync(3, [Buffer.from('!')]);
  expect(await file.read(0, 10)).toEqual(Buffer.from('he\0!'));
});

test('a read past the end returns the available bytes and allocates no more', async () => {
  const file = await create('f');
  await file.write(0, Buffer.from('hello'));
  expect((await file.read(3, Number.MAX_SAFE_INTEGER)).toString()).toBe('lo');
  expect(await file.read(50, 10)).toHaveLength(0);
});

test('reads into the supplied buffer', async () => {
  const file = await create('f');
  await file.write(0, Buffer.from('hello'));
  const memory = Buffer.from('........');
  expect((await file.read(1, 2, memory)).toString()).toBe('el');
  expect((await file.read(3, 8, memory.subarray(3))).toString()).toBe('lo');
  expect(memory.toString()).toBe('el.lo...');
});

test('rejects writes to a read-only file', async () => {
  await create('f');
  const file = await open('f', false);
  for (const change of [
    () => file.write(0, Buffer.from('x')),
    () => file.writeAndSync(0, [Buffer.from('x')]),
    () => file.truncate(0),
    () => file.sync(),
  ]) {
    await expect(change()).rejects.toThrow(FatalError);
  }
});

test('continues after short writes and short reads', async () => {
  let run = 0;
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.uint8Array({ maxLength: 40 }), { minLength: 1, maxLength: 6 }),
      fc.array(fc.integer({ min: 1, max: 50 }), { minLength: 1, maxLength: 5 }),
      fc.nat(100),
      async (chunks, pieces, position) => {
        const file = await (await fastDisk(hesitant(pieces))).create(`f${run++}`);
        const bytes = Buffer.concat(chunks);
        await file.writeAndSync(position, chunks);
        expect(await file.read(position, bytes.length)).toEqual(bytes);
        await file.write(position + bytes.length, bytes);
        expect(await file.read(position, 2 * bytes.length)).toEqual(Buffer.concat([bytes, bytes]));
        await file.close();
      },
    ),
    { numRuns: 100 },
  );
});

test('fails instead of looping when a write makes no progress', async () => {
  const idle = { ...nodeFileCalls, write: () => Promise.resolve(0), writeNow: () => 0 };
  const file = await create('f', await fastDisk(idle));
  await expect(file.writeAndSync(0, [Buffer.from('x')])).rejects.toThrow('wrote zero bytes');
});

test.each([1, 100_000])('propagates the error of a %d-byte write without retrying', async (size) => {
  let calls = 0;
  const fail = (): never => {
    calls++;
    throw Object.assign(new Error('EIO: i/o error, write'), { code: 'EIO' });
  };
  const failing = { ...nodeFileCalls, write: async () => fail(), writeNow: fail };
  const file = await create('f', await fastDisk(failing));
  await expect(file.writeAndSync(0, [Buffer.alloc(size)])).rejects.toMatchObject({ code: 'EIO' });
  expect(calls).toBe(1);
});

/** A disk with configurable write latency that records which thread ran each write. */
class SlowedDisk {
  nowMs = 0;
  tookMs = 0.1;
  readonly disk: NodeDisk;
  readonly #made: string[] = [];

  constructor() {
    const calls: FileCalls = {
      ...nodeFileCalls,
      write: (fd, chunks, position) => {
        this.#made.push('pool');
        this.nowMs += this.tookMs;
        return nodeFileCalls.write(fd, chunks, position);
      },
      writeNow: (fd, chunks, position) => {
        this.#made.push('now');
        this.nowMs += this.tookMs;
        return nodeFileCalls.writeNow(fd, chunks, position);
      },
    };
    this.disk = new NodeDisk(root, calls, () => this.nowMs);
  }

  /** Writes the given number of bytes and returns which thread ran the write. */
  async writer(): Promise<(size: number) => Promise<string[]>> {
    const file = await create('f', this.disk);
    return async (size) => {
      await file.writeAndSync(0, [Buffer.alloc(size)]);
      return this.#made.splice(0);
    };
  }
}

/** Makes `count` small writes, and returns how many of them ran on the main thread. */
async function onMainThread(write: (size: number) => Promise<string[]>, count: number): Promise<number> {
  const threads: string[] = [];
  for (let i = 0; i < count; i++) threads.push(...(await write(300)));
  return threads.filter((thread) => thread === 'now').length;
}

test.each([0.7, 3])('never writes on the main thread of a disk that takes %d ms, however idle', async (tookMs) => {
  const slowed = new SlowedDisk();
  const write = await slowed.writer();
  slowed.tookMs = tookMs;
  expect(await onMainThread(write, 100)).toBe(0);
  slowed.nowMs += 3_600_000;
  expect(await onMainThread(write, 1)).toBe(0);
});

test('runs small synced writes on the main thread only while the disk has proved fast', async () => {
  const slowed = new SlowedDisk();
  const write = await slowed.writer();
  expect(await onMainThread(write, 2)).toBe(0);
  expect(await write(300)).toEqual(['now']);
  await onMainThread(write, 50);
  expect(await write(100_000)).toEqual(['pool']);
  slowed.tookMs = 30;
  expect(await onMainThread(write, 1)).toBe(1);
  slowed.nowMs += 3_600_000;
  slowed.tookMs = 0.1;
  expect(await onMainThread(write, 24)).toBe(0);
  await onMainThread(write, 25);
  slowed.tookMs = 3;
  expect(await onMainThread(write, 20)).toBe(2);
});

test('does not hold the waits of a busy thread pool against a fast disk', async () => {
  const slowed = new SlowedDisk();
  const write = await slowed.writer();
  slowed.tookMs = 20;
  expect(await onMainThread(write, 100)).toBe(0);
  slowed.tookMs = 0.1;
  expect(await onMainThread(write, 3)).toBe(1);
});

test('after a stall that delays heartbeats, uses the thread pool for 100 times its duration', async () => {
  const slowed = new SlowedDisk();
  const write = await slowed.writer();
  await onMainThread(write, 50);
  slowed.tookMs = 1_200;
  expect(await write(300)).toEqual(['now']);
  for (let i = 0; i < 3; i++) {
    slowed.nowMs += 119_000;
    expect(await write(300)).toEqual(['pool']);
  }
  slowed.tookMs = 0.1;
  slowed.nowMs += 119_000;
  expect(await onMainThread(write, 120)).toBe(0);
  slowed.nowMs += 1_000;
  expect(await write(300)).toEqual(['now']);
});

test('propagates errors other than ENOENT', async () => {
  await writeFile(join(root, 'file'), '');
  await expect(disk.list('file')).rejects.toMatchObject({ code: 'ENOTDIR' });
  await expect(disk.makeDirectory('file/a')).rejects.toMatchObject({ code: 'ENOTDIR' });
  await expect(disk.rename('absent', 'b')).rejects.toMatchObject({ code: 'ENOENT' });
  await expect(disk.syncDirectory('absent')).rejects.toMatchObject({ code: 'ENOENT' });
});

test.runIf(process.platform === 'linux')('writeAndSync uses O_DSYNC, and write does not', async () => {
  const flags: number[] = [];
  const watch = (fd: number): void => {
    const line = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8'));
    flags.push(Number.parseInt(line![1]!, 8) & constants.O_DSYNC);
  };
  const watching: FileCalls = {
    ...nodeFileCalls,
    write: (fd, chunks, position) => {
      watch(fd);
      return nodeFileCalls.write(fd, chunks, position);
    },
    writeNow: (fd, chunks, position) => {
      watch(fd);
      return nodeFileCalls.writeNow(fd, chunks, position);
    },
  };
  const file = await create('f', await fastDisk(watching));
  await file.write(0, Buffer.from('x'));
  await file.writeAndSync(1, [Buffer.from('y')]);
  await file.writeAndSync(1, [Buffer.alloc(100_000)]);
  expect(flags).toEqual([0, constants.O_DSYNC, constants.O_DSYNC]);
});

test('hashes the requested prefix, or the entire file if it is shorter', async () => {
  const bytes = Buffer.alloc(3_000_000, 'some text');
  const file = await create('f');
  await file.write(0, bytes);
  for (const length of [0, 1, 2_500_000, 4_000_000]) {
    const expected = createHash('sha256').update(bytes.subarray(0, length)).digest();
    expect(await file.sha256!(length)).toEqual(expected);
  }
});

test('leaves hashing to the caller on Deno, whose threads cannot read the descriptor', async () => {
  process.versions['deno'] = '2.0.0';
  onTestFinished(() => void Reflect.deleteProperty(process.versions, 'deno'));
  expect((await create('f')).sha256).toBeUndefined();
});

test.skipIf(process.geteuid === undefined).each([
  ['root on ext4', 0, 0xef53, 6_000],
  ['another user on ext4', 1_000, 0xef53, 10],
  ['root on NFS', 0, 0x6969, 10],
])('counts the blocks that %s can use as free', async (_name, uid, type, freeBlocks) => {
  const geteuid = vi.spyOn(process as { geteuid(): number }, 'geteuid').mockReturnValue(uid);
  onTestFinished(() => geteuid.mockRestore());
  const statfs = async () => ({ type, bavail: 10, bfree: 10_096, blocks: 200_000, bsize: 4_096 });
  expect(await new NodeDisk(root, { ...nodeFileCalls, statfs }).freeBytes()).toBe(freeBlocks * 4_096);
});

test('counts the blocks that XFS has preallocated for a file as free', async () => {
  const statfs = async () => ({ type: 0x58465342, bavail: 10, bfree: 10, blocks: 200_000, bsize: 4_096 });
  const readdir = async () => ['db', 'sparse'];
  const lstat = async (path: string) => ({ size: 8_192, blocks: path.endsWith('db') ? 24 : 0 });
  expect(await new NodeDisk(root, { ...nodeFileCalls, statfs, readdir, lstat }).freeBytes()).toBe(11 * 4_096);
});
