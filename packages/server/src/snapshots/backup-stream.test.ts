import { createHash } from 'node:crypto';
import { type Backend, buckets, MemoryBackendFactory } from '@quorate/backend';
import { CorruptionError, FatalError, type LogFields, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { KvError, type SnapshotResponse, Status } from '@quorate/proto';
import type { ServerCall, ServerStream } from '@quorate/rpc';
import { BoltFile } from '@quorate/snapshot';
import { crc32c } from '@quorate/wal';
import { expect, test } from 'vitest';
import { fileOf } from '../testing/backup.ts';
import { storedRow } from '../testing/rows.ts';
import { type BackupOptions, sendBackup, unreadMsMax } from './backup-stream.ts';
import { UnfinishedBackups } from './unfinished-backups.ts';

async function filled(rows: number): Promise<Backend> {
  const backend = await new MemoryBackendFactory().open('db');
  for (let i = 0; i < rows; i++) {
    const key = `key${String(i).padStart(6, '0')}`;
    backend.put(buckets.key, key, storedRow(key, Buffer.alloc(i % 300, i)));
  }
  await backend.commit().done;
  return backend;
}

function optionsOf(
  backend: () => Backend,
  onFatal: (error: unknown) => void = () => expect.unreachable(),
): BackupOptions {
  const pause = (): Promise<void> => Promise.resolve();
  const clock = new ManualClock();
  const unfinished = new UnfinishedBackups({ clock, logger: silentLogger });
  return { clock, unfinished, checksum: crc32c, storageVersion: '3.6.0', backend, pause, onFatal };
}

/** A client that accepts `window` messages and then blocks until it is resumed. */
class Caller {
  readonly messages: SnapshotResponse[] = [];
  readonly window: number;
  queuedBytes = 1_000;
  ended = false;
  failure: unknown;
  cancelled = false;
  waiting = false;
  #drain: () => void = () => undefined;
  #cancel: () => void = () => undefined;

  constructor(window = Number.POSITIVE_INFINITY) {
    this.window = window;
  }

  get call(): ServerCall {
    const caller = this;
    return {
      path: '/etcdserverpb.Maintenance/Snapshot',
      get cancelled() {
        return caller.cancelled;
      },
      onCancel: (fn: () => void) => {
        this.#cancel = fn;
      },
    } as ServerCall;
  }

  get stream(): ServerStream<SnapshotResponse> {
    const caller = this;
    return {
      get queuedBytes() {
        return caller.queuedBytes;
      },
      send: (message: SnapshotResponse) => {
        this.messages.push({ ...message, blob: Buffer.from(message.blob) });
        this.waiting = this.messages.length % this.window === 0;
        return !this.waiting;
      },
      onDrain: (fn: () => void) => {
        this.#drain = fn;
      },
      end: () => {
        this.ended = true;
      },
      fail: (error: unknown) => {
        this.failure = error;
      },
    } as unknown as ServerStream<SnapshotResponse>;
  }

  drain(): void {
    this.waiting = false;
    this.#drain();
  }

  cancel(): void {
    this.cancelled = true;
    this.#cancel();
  }

  get file(): Buffer {
    return Buffer.concat(this.messages.map(({ blob }) => blob));
  }
}

/** Returns the rows of one bucket in the file as a single string. */
async function rowsIn(bytes: Buffer, bucket: string): Promise<string> {
  const file = await BoltFile.open(await fileOf(bytes));
  const rows: string[] = [];
  for (const found of await file.buckets()) {
    if (found.name !== bucket) continue;
    for await (const page of file.rows(found)) {
      rows.push(...page.map(({ key, value }) => `${key}=${value.toString('hex')}\n`));
    }
  }
  return rows.join('');
}

/** Runs all pending tasks. */
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test.each([0, 1, 700, 5_000])('a backup of %i rows is complete, aligned and ends with its SHA-256', async (count) => {
  const backend = await filled(count);
  const caller = new Caller();
  await sendBackup(
    optionsOf(() => backend),
    caller.call,
    caller.stream,
  );
  expect(caller).toMatchObject({ ended: true, failure: undefined });
  const { file } = caller;
  const content = file.subarray(0, -32);
  expect(content.length % 4_096).toBe(0);
  expect(file.subarray(-32)).toEqual(createHash('sha256').update(content).digest());
  // The exported record omits the checksum that precedes it in the store.
  const expected = backend
    .range(buckets.key, { from: '' })
    .map(({ key, value }) => `${key}=${value.toString('hex').slice(8)}\n`);
  expect((await rowsIn(content, 'key')) === expected.join('')).toBe(true);
});

test('every message reports the remaining bytes and respects etcd’s message size', async () => {
  const backend = await filled(2_000);
  const caller = new Caller();
  await sendBackup(
    optionsOf(() => backend),
    caller.call,
    caller.stream,
  );
  expect(caller.messages.length).toBeGreaterThan(5);
  let followingBytes = caller.file.length - 32;
  for (const { blob, remainingBytes } of caller.messages.slice(0, -1)) {
    followingBytes -= blob.length;
    expect(remainingBytes).toBe(followingBytes);
  }
  expect(caller.messages.at(-1)).toMatchObject({ remainingBytes: 0, version: '3.6.0' });
  expect(Math.max(...caller.messages.map(({ blob }) => blob.length))).toBe(32 * 1024);
});

test('applies backpressure and sends the state as of the start of the backup', async () => {
  const backend = await filled(2_000);
  const caller = new Caller(3);
  const done = sendBackup(
    optionsOf(() => backend),
    caller.call,
    caller.stream,
  );
  while (!caller.waiting) await settled();
  await settled();
  expect(caller.messages).toHaveLength(3);
  backend.put(buckets.key, 'later', Buffer.alloc(1));
  await backend.commit().done;
  while (!caller.ended) {
    if (caller.waiting) caller.drain();
    await settled();
  }
  await done;
  expect(caller.file.includes('key001999')).toBe(true);
  expect(caller.file.includes('later')).toBe(false);
});

test('aborts the backup and reports a fatal error when a key version is corrupt', async () => {
  const backend = await filled(2_000);
  const corrupted = backend.get(buckets.key, 'key001500')!;
  corrupted[corrupted.length - 1]! ^= 1;
  backend.put(buckets.key, 'key001500', corrupted);
  const caller = new Caller();
  const fatal: unknown[] = [];
  await sendBackup(
    optionsOf(
      () => backend,
      (error) => fatal.push(error),
    ),
    caller.call,
    caller.stream,
  );
  expect(caller.ended).toBe(false);
  expect(caller.failure).toBeInstanceOf(CorruptionError);
  expect(fatal).toEqual([caller.failure]);
});

test('stops without a checksum when the client disconnects during backpressure', async () => {
  const backend = await filled(2_000);
  const caller = new Caller(3);
  const done = sendBackup(
    optionsOf(() => backend),
    caller.call,
    caller.stream,
  );
  while (!caller.waiting) await settled();
  caller.cancel();
  await done;
  expect(caller).toMatchObject({ ended: false, failure: undefined });
  expect(caller.messages).toHaveLength(3);
});

test('aborts a backup after a minute without reads, but not while the client reads slowly', async () => {
  const backend = await filled(2_000);
  const caller = new Caller(3);
  const clock = new ManualClock();
  const reasons: unknown[] = [];
  const logger = {
    ...silentLogger,
    warn: (_message: string, fields?: LogFields) => void reasons.push(fields?.['reason']),
  };
  const unfinished = new UnfinishedBackups({ clock, logger });
  const options = { ...optionsOf(() => backend), clock, unfinished };
  const done = sendBackup(options, caller.call, caller.stream);
  while (!caller.waiting) await settled();
  for (let i = 0; i < 5; i++) {
    caller.queuedBytes -= 10;
    clock.advance(unreadMsMax);
    await settled();
  }
  expect(caller.failure).toBeUndefined();
  clock.advance(unreadMsMax);
  await done;
  expect(caller.failure).toMatchObject({ status: Status.RESOURCE_EXHAUSTED });
  expect(reasons).toEqual([expect.stringContaining('the client read no snapshot data for 60 s')]);
  const problem = { message: 'a backup did not complete', facts: { reason: reasons[0] } };
  expect(unfinished.problem).toMatchObject(problem);
  await sendBackup(options, new Caller().call, new Caller().stream);
  expect(unfinished.problem).toBeUndefined();
  unfinished.failed({});
  clock.advance(599_999);
  expect(unfinished.problem).toBeDefined();
  clock.advance(1);
  expect(unfinished.problem).toBeUndefined();
});

test('fails with the stopped error when the store is closed or replaced during a backup', async () => {
  const backend = await filled(10_000);
  const other = await filled(1);
  let live = backend;
  const caller = new Caller(3);
  const done = sendBackup(
    optionsOf(() => live),
    caller.call,
    caller.stream,
  );
  while (!caller.waiting) await settled();
  live = other;
  await backend.close();
  while (caller.failure === undefined && !caller.ended) {
    if (caller.waiting) caller.drain();
    await settled();
  }
  await done;
  expect(caller.failure).toEqual(new KvError('stopped'));
  expect(caller.ended).toBe(false);
});

test('propagates other errors while the store is still live', async () => {
  const backend = await filled(1);
  const broken = Object.assign(Object.create(backend) as Backend, {
    openView: () => Promise.reject(new FatalError('broken')),
  });
  const caller = new Caller();
  await sendBackup(
    optionsOf(() => broken),
    caller.call,
    caller.stream,
  );
  expect(caller.failure).toEqual(new FatalError('broken'));
});

test('an auth-only backup has the users, and no keys', async () => {
  const backend = await filled(700);
  backend.put(buckets.authUsers, 'alice', Buffer.from('a'));
  await backend.commit().done;
  const caller = new Caller();
  await sendBackup({ ...optionsOf(() => backend), authOnly: true }, caller.call, caller.stream);
  const content = caller.file.subarray(0, -32);
  expect([await rowsIn(content, 'authUsers'), await rowsIn(content, 'key')]).toEqual(['alice=61\n', '']);
});
