import { ConsistentIndex } from '@quorate/apply';
import { type Backend, type BackendFactory, buckets, MemoryBackendFactory } from '@quorate/backend';
import { Deferred, noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { noLeases, Store } from '@quorate/mvcc';
import { ConfState, Message } from '@quorate/proto';
import { crc32c } from '@quorate/wal';
import { expect, test } from 'vitest';
import { Snapshotter } from './snapshotter.ts';

/** Records the size of each commit to the stores that the factory opens. */
function watched(backends: BackendFactory, sizes: number[]): BackendFactory {
  return {
    open: async (name, reading) => {
      const backend = await backends.open(name, reading);
      const commit = backend.commit.bind(backend);
      backend.commit = () => {
        sizes.push(backend.stagedBytes);
        return commit();
      };
      return backend;
    },
    exists: (name) => backends.exists(name),
    replace: (from, to) => backends.replace(from, to),
    remove: (name) => backends.remove(name),
  };
}

async function stateAt(index: number): Promise<Backend> {
  const source = await new MemoryBackendFactory().open('db');
  const stands = new ConsistentIndex(source);
  for (let i = 1; i <= index; i++) stands.moveTo({ index: i, term: 2 });
  stands.stage();
  stands.setConfState(ConfState.create({ voters: [1n] }));
  return source;
}

function snapshotterOn(backends: BackendFactory): Snapshotter {
  return new Snapshotter({
    backends,
    clusterId: 7n,
    checksum: crc32c,
    crash: noCrashPoints,
    logger: silentLogger,
    clock: new ManualClock(),
    meter: silentMeter,
    pause: () => Promise.resolve(),
    onFatal: () => expect.unreachable(),
  });
}

test('writes a snapshot with large values in small commits', async () => {
  const valueBytes = 10_000;
  const rows = 1_000;
  const sizes: number[] = [];
  const snapshotter = snapshotterOn(watched(new MemoryBackendFactory(), sizes));
  const source = await stateAt(1);
  // Key rows need valid checksums, but only the size of these rows matters.
  for (let i = 0; i < rows; i++) source.put(buckets.meta, `row ${i}`, Buffer.alloc(valueBytes));
  const { message, chunks } = await snapshotter.prepare(Message.create({ from: 1n }), source);

  await snapshotter.receive(message, chunks, () => Promise.resolve(true));

  expect(await snapshotter.receivedIndex()).toBe(1);
  expect(Math.max(...sizes)).toBeLessThan(1024 * 1024);
  expect(sizes.length).toBeGreaterThan((rows * valueBytes) / (1024 * 1024));
});

async function openKeys(backend: Backend, known?: Parameters<typeof Store.open>[1]): Promise<Store> {
  const clock = new ManualClock();
  const parts = { clock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints, checksum: crc32c };
  return clock.settle(Store.open({ ...parts, backend, leases: noLeases, onFatal: () => expect.unreachable() }, known));
}

test('builds the key index while receiving, unless the snapshot has many small rows', async () => {
  for (const { keys, valueBytes, isKnown } of [
    { keys: 300, valueBytes: 5_000, isKnown: true },
    { keys: 100_001, valueBytes: 1, isKnown: false },
  ]) {
    const source = await stateAt(1);
    const txn = (await openKeys(source)).write();
    for (let i = 0; i < keys; i++) txn.put(`key ${i}`, Buffer.alloc(valueBytes), 0n);
    txn.end();
    const backends = new MemoryBackendFactory();
    const snapshotter = snapshotterOn(backends);
    const { message, chunks } = await snapshotter.prepare(Message.create({ from: 1n }), source);
    await snapshotter.receive(message, chunks, () => Promise.resolve(true));
    const known = await snapshotter.swap(1);
    expect(known?.hasAll ?? false).toBe(isKnown);
    const received = await backends.open('db');
    let reads = 0;
    const visit = received.visit.bind(received);
    received.visit = (bucket, range, each) => {
      if (bucket === buckets.key) reads++;
      visit(bucket, range, each);
    };
    expect((await openKeys(received, known)).versionCount).toBe(keys);
    expect(reads === 0).toBe(isKnown);
  }
});

test('a new transfer supersedes the one in progress, whose sender may have been deposed', async () => {
  const snapshotter = snapshotterOn(new MemoryBackendFactory());
  const take = (): Promise<boolean> => Promise.resolve(true);
  const former = await snapshotter.prepare(Message.create({ from: 1n, term: 2 }), await stateAt(5));
  const later = await snapshotter.prepare(Message.create({ from: 3n, term: 3 }), await stateAt(6));
  const [isHeld, goesOn] = [new Deferred<void>(), new Deferred<void>()];
  const held = async function* (): AsyncGenerator<Buffer> {
    for await (const chunk of former.chunks) {
      yield chunk;
      isHeld.resolve();
      await goesOn.promise;
    }
  };
  const first = snapshotter.receive(former.message, held(), take);
  await isHeld.promise;
  const second = snapshotter.receive(later.message, later.chunks, take);
  await expect(snapshotter.receive(former.message, held(), take)).rejects.toThrow('a newer leader');
  goesOn.resolve();
  await expect(first).rejects.toThrow('superseded by another snapshot');
  await second;
  expect(await snapshotter.receivedIndex()).toBe(6);
  await expect(snapshotter.receive(later.message, held(), take)).rejects.toThrow('being installed');
});
