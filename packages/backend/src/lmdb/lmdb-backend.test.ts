import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  CorruptionError,
  type CrashPointName,
  type MetricSpec,
  StorageError,
  silentMeter,
  UnsupportedError,
} from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { open as openLmdb } from 'lmdb';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import type { BackendFactory } from '../backend.ts';
import { buckets } from '../buckets.ts';
import { formatBucket, formatKey, requireMinimumVersion } from '../format.ts';
import { type FactoryFixture, testBackend, testRandomSequences } from '../testing/conformance.ts';
import { HurriedClock } from '../testing/hurried-clock.ts';
import { quietFactory } from '../testing/quiet-factory.ts';
import { SeenRows } from '../testing/seen-rows.ts';
import type { LmdbFactoryOptions } from './lmdb-factory.ts';

let directory: string;

function makeFactory(options: Partial<LmdbFactoryOptions> = {}): BackendFactory {
  return quietFactory(directory, options);
}

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-backend-'));
});

afterEach(async () => {
  await rm(directory, { recursive: true, force: true });
});

async function makeFixture(options: Partial<LmdbFactoryOptions> = {}): Promise<FactoryFixture> {
  const own = await mkdtemp(join(directory, 'store-'));
  return { factory: makeFactory({ ...options, directory: own }), dispose: () => rm(own, { recursive: true }) };
}

testBackend('the lmdb store', { makeFactory: makeFixture, sequenceCount: 60, sequenceLengthMax: 300 });

describe('the lmdb store when it repeatedly outgrows its memory map', () => {
  testRandomSequences({
    makeFactory: () => makeFixture({ mapSizeBytes: 64 * 1024 }),
    sequenceCount: 30,
    sequenceLengthMax: 300,
  });
});

describe('files', () => {
  test('have owner-only permissions under any umask, including after replacing and reopening', async () => {
    const umask = process.umask(0);
    try {
      const inner = join(directory, 'a', 'b');
      const factory = makeFactory({ directory: inner });
      for (const name of ['db', 'db.next']) {
        const backend = await factory.open(name);
        backend.put(buckets.key, 'k', Buffer.from(name));
        await backend.close();
      }
      await factory.replace('db.next', 'db');
      const backend = await factory.open('db');
      expect(backend.get(buckets.key, 'k')?.toString()).toBe('db.next');
      expect(readdirSync(inner).sort()).toEqual(['db', 'db-lock']);
      for (const path of ['', 'db', 'db-lock']) expect(statSync(join(inner, path)).mode & 0o077, path).toBe(0);
      await backend.close();
    } finally {
      process.umask(umask);
    }
  });

  test('left by an interrupted creation are removed regardless of their content', async () => {
    for (const name of ['db.creating', 'db.creating-lock']) writeFileSync(join(directory, name), 'junk');
    const factory = makeFactory();
    const backend = await factory.open('db');
    backend.put(buckets.key, 'a', Buffer.of(1));
    await backend.close();
    expect(readdirSync(directory).sort()).toEqual(['db', 'db-lock']);
    writeFileSync(join(directory, 'db.creating'), 'junk');
    const again = await factory.open('db');
    expect(again.get(buckets.key, 'a')).toEqual(Buffer.of(1));
    expect(existsSync(join(directory, 'db.creating'))).toBe(false);
    await again.close();
    writeFileSync(join(directory, 'db.creating'), 'junk');
    await factory.remove('db');
    expect(readdirSync(directory)).toEqual([]);
  });

  test('of other programs are rejected and left unmodified', async () => {
    const factory = makeFactory();
    const path = join(directory, 'db');
    for (const content of ['', 'short', 'not lmdb'.repeat(5_000)]) {
      writeFileSync(path, content);
      await expect(factory.open('db')).rejects.toThrow('cannot verify backend: not an lmdb data file');
      expect(readFileSync(path, 'latin1')).toBe(content);
    }
    await factory.remove('db');
    const foreign = openLmdb<string, string>({ path, noSubdir: true, overlappingSync: false });
    await foreign.put('key', 'value');
    await foreign.close();
    await expect(factory.open('db')).rejects.toThrow('not a quorate store');
    await expect(factory.open('db')).rejects.toThrow('not a quorate store');
    await factory.remove('db');
    mkdirSync(path);
    await expect(factory.open('db')).rejects.toThrow('cannot open backend: EISDIR');
  });

  test('keep the minimum version marker after defragmenting and reopening', async () => {
    const factory = makeFactory();
    const backend = await factory.open('db');
    requireMinimumVersion(backend, '0.2.0');
    await backend.commit().durable;
    requireMinimumVersion(backend, '0.2.0');
    expect(backend.stagedCount).toBe(0);
    await backend.defragment(new HurriedClock());
    await backend.close();
    const again = await factory.open('db');
    expect(again.get(formatBucket, formatKey)?.toString()).toBe(
      'quorate 1, in use by kvd 0.2.0: nothing is damaged, install that version or a later one',
    );
    await again.close();
  });

  test('report an unopenable lock file clearly, and fully allocate a usable one', async () => {
    const path = join(directory, 'db-lock');
    await (await makeFactory().open('db')).close();
    const { size, blocks } = statSync(path);
    expect(blocks * 512).toBeGreaterThanOrEqual(size);
    rmSync(path);
    mkdirSync(path);
    await expect(makeFactory().open('db')).rejects.toThrow(/^cannot open backend: EISDIR.*db-lock/);
  });

  test('from a later version are left unmodified and not reported as corrupt', async () => {
    const path = join(directory, 'db');
    const backend = await makeFactory().open('db');
    for (let i = 0; i < 2_000; i++) backend.put(buckets.key, keyOf(i), Buffer.alloc(30));
    backend.put(formatBucket, formatKey, Buffer.from('quorate 2'));
    await backend.close();
    writeFileSync(join(directory, 'db.defrag'), 'of the later version');
    const whole = readFileSync(path);
    const strange = Buffer.from(whole);
    // Changes the older meta page so that it no longer matches the newer one.
    const older = whole.readBigUInt64LE(152) < whole.readBigUInt64LE(4_248) ? 0 : 4_096;
    strange.writeBigUInt64LE(0n, older + 152);
    for (const content of [whole, strange]) {
      writeFileSync(path, content);
      const opening = makeFactory().open('db');
      await expect(opening).rejects.toThrow(UnsupportedError);
      await expect(opening).rejects.toThrow(
        'written by a later version: a store of format 2, in which nothing was changed',
      );
      expect(readFileSync(path).equals(content)).toBe(true);
      expect(existsSync(join(directory, 'db.defrag'))).toBe(true);
    }
  });

  test('hold values uncompressed, even those that start like a compressed one', async () => {
    const value = Buffer.alloc(100_000, 0xff);
    const backend = await makeFactory().open('db');
    backend.put(buckets.key, 'k', value);
    await backend.close();
    expect(readFileSync(join(directory, 'db')).includes(value)).toBe(true);
    const reopened = await makeFactory().open('db');
    expect(reopened.get(buckets.key, 'k')?.equals(value)).toBe(true);
    await reopened.close();
  });

  test("stay valid after being written with lmdb's default options", async () => {
    await fill(makeFactory());
    for (const options of [{}, { overlappingSync: false }]) {
      const other = openLmdb({ path: join(directory, 'db'), noSubdir: true, ...options });
      await other.put(Buffer.of(buckets.key.id, 200), 'a row');
      await other.close();
      const backend = await makeFactory().open('db');
      expect(backend.range(buckets.key, { from: '' })).toHaveLength(2_001);
      await backend.close();
    }
  });

  test('with only the first meta page intact are rejected', async () => {
    const factory = makeFactory();
    await (await factory.open('db')).close();
    truncateSync(join(directory, 'db'), 4_096 + 100);
    await expect(factory.open('db')).rejects.toThrow('cannot verify backend: not an lmdb data file');
    expect(statSync(join(directory, 'db')).size).toBe(4_096 + 100);
  });

  test('that are truncated or overwritten are rejected before lmdb opens them, and left unmodified', async () => {
    const path = join(directory, 'db');
    await fill(makeFactory());
    const whole = readFileSync(path);
    for (const [what, content] of Object.entries(corruptCopies(whole))) {
      writeFileSync(path, content);
      await expect(makeFactory().open('db'), what).rejects.toThrow(CorruptionError);
      expect(readFileSync(path).equals(content), what).toBe(true);
    }
    writeFileSync(path, whole);
    const healthy = await makeFactory().open('db');
    expect(healthy.range(buckets.key, { from: '' })).toHaveLength(2_000);
    await healthy.close();
  });

  test('that are corrupted after verification return errors for the missing pages', async () => {
    const factory = makeFactory();
    const path = join(directory, 'db');
    await fill(factory);
    const whole = readFileSync(path);
    for (const [what, content] of Object.entries(corruptCopies(whole))) {
      writeFileSync(path, content);
      const backend = await factory.open('db');
      expect(backend.get(buckets.key, keyOf(0)), what).toEqual(Buffer.alloc(300, 0));
      // Read key by key, because an lmdb cursor aborts the process when it reaches such a page.
      const readAll = (): void => {
        for (let i = 0; i < 2_000; i++) backend.get(buckets.key, keyOf(i));
      };
      expect(readAll, what).toThrow(CorruptionError);
      expect(readAll, what).toThrow(StorageError);
      await backend.close();
    }
    writeFileSync(path, whole.subarray(0, 12_288));
    await expect(factory.open('db')).rejects.toThrow(CorruptionError);
  });

  test('are verified after a replacement unless they were verified before', async () => {
    await fill(makeFactory(), 'next');
    const path = join(directory, 'next');
    writeFileSync(path, corruptCopies(readFileSync(path))['zeroed in the middle']!);
    const factory = makeFactory();
    await (await factory.open('db')).close();
    await factory.replace('next', 'db');
    await expect(factory.open('db')).rejects.toThrow(CorruptionError);
  });

  test('are scanned for the visitor once per process, without calling end() if a page is corrupt', async () => {
    const backend = await makeFactory().open('db');
    for (let i = 0; i < 400; i++) {
      backend.put(buckets.key, `key ${i}`, Buffer.alloc(i % 40 === 0 ? 1_000 * i : i, i));
      backend.put(buckets.lease, `lease ${i}`, Buffer.from('other'));
    }
    await backend.commit().done;
    const rows = backend.range(buckets.key, { from: '' });
    await backend.close();
    const path = join(directory, 'db');
    const whole = readFileSync(path);
    const factory = makeFactory();
    for (const expected of [{ rows, ends: 1 }, new SeenRows()]) {
      const seen = new SeenRows();
      const again = await factory.open('db', { visitor: seen });
      expect(seen).toEqual(expected);
      await again.close();
    }
    const name = whole.indexOf('key 100');
    whole[name] = 'z'.charCodeAt(0);
    writeFileSync(path, whole);
    const seen = new SeenRows();
    await expect(makeFactory().open('db', { visitor: seen })).rejects.toThrow(CorruptionError);
    expect(seen.ends).toBe(0);
  });

  test('must be given by name, not by path', async () => {
    const factory = makeFactory();
    for (const name of ['', '.', '..', '../db', 'a/b', 'a\0', '-x']) {
      await expect(factory.open(name), name).rejects.toThrow('invalid store name');
    }
    await expect(factory.replace('../x', 'db')).rejects.toThrow('invalid store name');
    expect(readdirSync(directory)).toEqual([]);
  });
});

const keyOf = (i: number): string => String(i).padStart(5, '0');

/** 2,000 rows of 300 bytes. */
async function fill(factory: BackendFactory, name = 'db'): Promise<void> {
  const store = await factory.open(name);
  for (let i = 0; i < 2_000; i++) store.put(buckets.key, keyOf(i), Buffer.alloc(300, i));
  await store.close();
}

function corruptCopies(whole: Buffer): Record<string, Buffer> {
  const middle = Math.floor(whole.length / 8_192) * 4_096;
  return {
    'cut in the middle': whole.subarray(0, middle),
    'zeroed in the middle': Buffer.concat([
      whole.subarray(0, middle),
      Buffer.alloc(40_960),
      whole.subarray(middle + 40_960),
    ]),
  };
}

test("metrics reflect the store's size and commits", async () => {
  const gauges = new Map<string, () => number>();
  const commitSeconds: number[] = [];
  const clock = new ManualClock();
  const meter = {
    ...silentMeter,
    histogram: (spec: MetricSpec) => {
      expect(spec.name).toBe('etcd_disk_backend_commit_duration_seconds');
      return { observe: (value: number) => void commitSeconds.push(value) };
    },
    observedGauge: (spec: MetricSpec, read: () => number) => void gauges.set(spec.name, read),
  };
  const factory = makeFactory({ meter, clock });
  const gauge = (name: string): number => gauges.get(name)!();
  expect(gauge('etcd_mvcc_db_total_size_in_bytes')).toBe(0);
  const backend = await factory.open('db');
  const other = await factory.open('db.next');
  for (let i = 0; i < 100; i++) backend.put(buckets.key, String(i), Buffer.alloc(4_000));
  const { durable } = backend.commit();
  clock.skip(20);
  await durable;
  expect(commitSeconds).toEqual([0.02]);
  expect(gauge('etcd_mvcc_db_total_size_in_bytes')).toBe(backend.sizeBytes());
  expect(gauge('etcd_mvcc_db_total_size_in_use_in_bytes')).toBe(backend.sizeInUseBytes());
  expect(backend.sizeBytes()).toBeGreaterThan(other.sizeBytes());
  expect(statSync(join(directory, 'db')).size).toBe(backend.sizeBytes());
  expect(gauge('etcd_mvcc_db_open_read_transactions')).toBe(0);
  const view = await backend.openView();
  expect(gauge('etcd_mvcc_db_open_read_transactions')).toBe(1);
  view.close();
  expect(gauge('etcd_mvcc_db_open_read_transactions')).toBe(0);
  const last = backend.sizeBytes();
  const closing = backend.close();
  expect(gauge('etcd_mvcc_db_total_size_in_bytes')).toBe(last);
  await closing;
  await other.close();
  expect(gauge('etcd_mvcc_db_total_size_in_bytes')).toBe(last);
});

test('crash points are hit before the commit, during the write, and after the flush', async () => {
  const passed: CrashPointName[] = [];
  const factory = makeFactory({ crash: { hit: (name) => void passed.push(name) } });
  const backend = await factory.open('db');
  expect(passed).toEqual([]);
  backend.put(buckets.key, 'a', Buffer.of(1));
  const { done } = backend.commit();
  expect(passed).toEqual(['backendBeforeCommit', 'backendAfterCommitBeforeFlush']);
  await done;
  expect(passed.slice(2)).toEqual(['backendAfterFlush']);
  await backend.close();
});
