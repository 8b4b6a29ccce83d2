/**
 * Tests snapshot reception under different orderings of leaders, Raft, the disk and member
 * shutdown.
 */
import { ConsistentIndex } from '@quorate/apply';
import { type BackendFactory, buckets, MemoryBackendFactory } from '@quorate/backend';
import { Deferred, MemoryDisk, noCrashPoints, StorageError, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { ConfState, Message, MessageType, Status } from '@quorate/proto';
import { crc32c } from '@quorate/wal';
import { beforeEach, describe, expect, test } from 'vitest';
import { type MemberConfig, memberDefaults } from '../config.ts';
import type { SnapshotStream } from '../peers/peer-transport.ts';
import { initialMemberIds } from '../start/bootstrap.ts';
import { manualMember } from '../testing/manual-member.ts';
import { nextStoreName, Snapshotter, storeName } from './snapshotter.ts';

const initialCluster = ['m1', 'm2', 'm3'].map((name) => ({ name, peerUrls: [`http://${name}`] }));
const config: MemberConfig = { ...memberDefaults, name: 'm1', initialCluster, advertiseClientUrls: [] };
const [own = 0n, leader = 0n, other = 0n] = initialMemberIds(config).values();

let backends: MemoryBackendFactory;
beforeEach(() => {
  backends = new MemoryBackendFactory();
});

function snapshotterOn(stores: BackendFactory, clusterId: bigint): Snapshotter {
  return new Snapshotter({
    backends: stores,
    clusterId,
    checksum: crc32c,
    crash: noCrashPoints,
    logger: silentLogger,
    clock: new ManualClock(),
    meter: silentMeter,
    pause: () => Promise.resolve(),
    onFatal: () => expect.unreachable(),
  });
}

/** Returns the snapshot at `index`, as sent by the leader of `term`. */
async function stateAt(index: number, term: number, clusterId = 7n, sizeBytes = 0): Promise<SnapshotStream> {
  const source = await new MemoryBackendFactory().open(storeName);
  const at = new ConsistentIndex(source);
  for (let i = 1; i <= index; i++) at.moveTo({ index: i, term: 1 });
  at.stage();
  at.setConfState(ConfState.create({ voters: [own, leader, other] }));
  const value = Buffer.alloc(100_000);
  for (let i = 0; i * value.length < sizeBytes; i++) source.put(buckets.authRoles, `role ${i}`, value);
  const history = { runs: [{ index, term, runId: 1 }], lastIndex: index, commitIndex: index };
  const message = Message.create({ type: MessageType.MSG_SNAP, from: leader, to: own, term, runId: 1, history });
  return snapshotterOn(backends, clusterId).prepare(message, source);
}

/** Yields the first chunks of a snapshot and then stalls. */
function cutOff({ message, chunks }: SnapshotStream, count = 1): SnapshotStream & { readonly began: Promise<void> } {
  const began = new Deferred<void>();
  async function* first(): AsyncGenerator<Buffer> {
    let left = count;
    for await (const chunk of chunks) {
      yield chunk;
      if (--left > 0) continue;
      began.resolve();
      await new Promise(() => {});
    }
  }
  return { message, chunks: first(), began: began.promise };
}

describe('a received snapshot', () => {
  let snapshotter: Snapshotter;
  beforeEach(() => {
    snapshotter = snapshotterOn(backends, 7n);
  });
  const receive = async (index: number, offer = () => Promise.resolve(true), term = 2): Promise<void> => {
    const { message, chunks } = await stateAt(index, term);
    await snapshotter.receive(message, chunks, offer);
  };

  test('a snapshot that is installed before Raft responds to the offer does not block later ones', async () => {
    await receive(5, async () => {
      await snapshotter.swap(5);
      return true;
    });
    await receive(6);
    expect(await snapshotter.receivedIndex()).toBe(6);
  });

  test('an accepted snapshot blocks others until it is installed', async () => {
    await receive(5);
    await expect(receive(6, undefined, 3)).rejects.toThrow('a received snapshot is being installed');
    await snapshotter.swap(5);
    await receive(6, undefined, 3);
    expect(await snapshotter.receivedIndex()).toBe(6);
  });

  test('discards a snapshot that Raft rejects, and receives the next one', async () => {
    await receive(5, () => Promise.resolve(false));
    expect(await backends.exists(nextStoreName)).toBe(false);
    await receive(6);
    expect(await snapshotter.receivedIndex()).toBe(6);
  });

  test('a stalled snapshot is superseded by one from a newer leader, but not from an older one', async () => {
    const silent = cutOff(await stateAt(5, 2));
    const first = snapshotter.receive(silent.message, silent.chunks, () => expect.unreachable());
    first.catch(() => {});
    await silent.began;
    await expect(receive(6, undefined, 1)).rejects.toThrow('a newer leader is sending a snapshot');
    await receive(6, undefined, 3);
    await expect(first).rejects.toThrow('superseded by another snapshot');
    expect(await snapshotter.receivedIndex()).toBe(6);
  });

  test('rejects a snapshot from another cluster', async () => {
    const { message, chunks } = await stateAt(5, 2, 8n);
    const receiving = snapshotter.receive(message, chunks, () => expect.unreachable());
    await expect(receiving).rejects.toThrow('the snapshot belongs to another cluster');
    expect(await backends.exists(nextStoreName)).toBe(false);
  });

  test('does not treat a partial snapshot left by a crash as complete', async () => {
    const part = cutOff(await stateAt(5, 2, 7n, 5_000_000), 20);
    snapshotter.receive(part.message, part.chunks, () => expect.unreachable()).catch(() => {});
    await part.began;
    backends.crash({ keepUnflushed: true });
    const next = await backends.open(nextStoreName);
    expect(next.range(buckets.authRoles, { from: '' }).length).toBeGreaterThan(0);
    await next.close();
    expect(await snapshotterOn(backends, 7n).receivedIndex()).toBeUndefined();
  });

  test('keeps an accepted snapshot for the next startup when the member stops', async () => {
    const response = new Deferred<boolean>();
    const receiving = receive(5, () => response.promise);
    await expect.poll(() => snapshotter.receivedIndex()).toBe(5);
    const stopped = snapshotter.stop();
    response.resolve(true);
    await Promise.all([receiving, stopped]);
    expect(await snapshotter.receivedIndex()).toBe(5);
    await expect(receive(6)).rejects.toThrow('the member is stopping');
  });
});

/** Starts a member with test-controlled peers, which can be driven until `wanted` settles. */
function memberOn(stores: BackendFactory, disk = new MemoryDisk()) {
  const member = manualMember(config, stores, disk);
  return { ...member, state: (index: number, term: number) => stateAt(index, term, member.clusterId()) };
}

test('installs consecutive snapshots and rejects one that it already has', async () => {
  const { start, until, state, receive } = memberOn(backends);
  const member = await start();
  for (const index of [10, 10, 20]) await until(receive(await state(index, 2)));
  await until(expect.poll(() => member.appliedIndex).toBe(20));
  await until(member.stop());
  expect(await backends.exists(nextStoreName)).toBe(false);
});

test('does not touch the data directory after stopping during a snapshot transfer', async () => {
  const { start, until, state, receive } = memberOn(backends);
  const member = await start();
  const silent = cutOff(await state(10, 2));
  const receiving = receive(silent);
  receiving.catch(() => {});
  await until(silent.began);
  await until(member.stop());
  expect(await backends.exists(nextStoreName)).toBe(false);
  await expect(receiving).rejects.toThrow('the member is stopping');
});

test('exits when the disk is too small for the snapshot', async () => {
  const { failures, start, until, state, receive } = memberOn(fullFor(nextStoreName, full));
  await start();
  const receiving = receive(await state(10, 2));
  await expect(until(receiving)).rejects.toThrow('no space left on device');
  expect(failures).toEqual([full]);
});

describe('an embedded member', () => {
  const noSpace = new StorageError('backend', 'write', 'no space left on device', {}, { code: 'ENOSPC' });
  const embeddedOn = (stores: BackendFactory) => {
    const member = manualMember(config, stores, new MemoryDisk(), undefined, { limitsToDisk: true });
    return { ...member, state: (index: number) => stateAt(index, 2, member.clusterId()) };
  };

  test('discards a snapshot that does not fit, and installs a later one', async () => {
    let isFull = false;
    const hit = (name: string): void => {
      if (isFull && name === 'backendBeforeCommit') throw noSpace;
    };
    const { failures, start, until, state, receive } = embeddedOn(backends.forProcess({ crash: { hit } }));
    const member = await start();
    await until(member.state.commits.commitDurably());
    isFull = true;
    await expect(until(receive(await state(10)))).rejects.toMatchObject({
      status: Status.RESOURCE_EXHAUSTED,
      cause: noSpace,
    });
    expect(await backends.exists(nextStoreName)).toBe(false);
    isFull = false;
    await until(receive(await state(20)));
    await until(expect.poll(() => member.appliedIndex).toBe(20));
    expect(failures).toEqual([]);
  });

  test('finishes an installation in which each store first finds no space for its lock file', async () => {
    let opens: number | undefined;
    const stores: BackendFactory = {
      ...backends.forProcess({}),
      open: (name) =>
        name === storeName && opens !== undefined && opens++ % 2 === 0 ? Promise.reject(noSpace) : backends.open(name),
    };
    const { failures, start, until, state, receive } = embeddedOn(stores);
    const member = await start();
    opens = 0;
    await until(receive(await state(10)));
    await until(new Promise<void>((resolve) => member.parts.consensus.onRestored(resolve)));
    expect([member.appliedIndex, opens, failures]).toEqual([10, 4, []]);
  });
});

test('starts on a disk filled by a partial snapshot, which it deletes before opening the WAL', async () => {
  const disk = new MemoryDisk();
  const first = memberOn(backends, disk);
  const member = await first.start();
  await first.until(member.stop());
  await (await backends.open(nextStoreName)).close();
  const open = disk.open.bind(disk);
  disk.open = async (...args) => {
    if (await backends.exists(nextStoreName)) throw full;
    return open(...args);
  };
  const next = memberOn(backends, disk);
  await next.until((await next.start()).stop());
});

const full = new StorageError('backend', 'write', 'no space left on device');

/** A store factory in which commits to one store fail. */
function fullFor(fullName: string, error: StorageError): BackendFactory {
  return {
    open: async (name, reading) => {
      const store = await backends.open(name, reading);
      const failed = Promise.reject(error);
      failed.catch(() => {});
      if (name === fullName) store.commit = () => ({ done: failed, durable: failed });
      return store;
    },
    exists: (name) => backends.exists(name),
    replace: (from, to) => backends.replace(from, to),
    remove: (name) => backends.remove(name),
  };
}
