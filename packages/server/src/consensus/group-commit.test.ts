import { noCrashPoints } from '@quorate/base';
import { type Entry, type HardState, Message, MessageType, Snapshot, SnapshotMetadata } from '@quorate/proto';
import { MemoryStorage } from '@quorate/raft';
import type { Wal } from '@quorate/wal';
import { expect, test } from 'vitest';
import { GroupCommit } from './group-commit.ts';

/** A GroupCommit that records its writes and responses in order. */
function groupCommit() {
  const events: string[] = [];
  const storage = new MemoryStorage();
  const wal = {
    append: (state: HardState | undefined, entries: readonly Entry[]) => {
      const what = [...entries.map(({ index }) => `entry ${index}`), ...(state ? [`commit ${state.commit}`] : [])];
      if (what.length > 0) events.push(`write ${what.join(', ')}`);
    },
    sync: async () => {
      await Promise.resolve();
      await Promise.resolve();
      events.push('sync');
    },
  };
  const groups = new GroupCommit({
    storage,
    wal: wal as unknown as Wal,
    crash: noCrashPoints,
    installSnapshot: async ({ snapshot }) => void storage.applySnapshot(snapshot!),
    deliver: (responses) => events.push(...responses.map(({ index }) => `respond ${index}`)),
    saved: () => {},
    onFatal: (error) => {
      throw error;
    },
  });
  /** Queues `appends`, calls `save` on each of `count` turns, and returns the recorded events. */
  const turns = async (count: number, ...appends: Message[]): Promise<string[]> => {
    for (const append of appends) groups.take(append);
    for (let i = 0; i < count; i++) groups.save();
    for (let i = 0; i < 20; i++) await Promise.resolve();
    return events.splice(0);
  };
  return { groups, events, storage, turns };
}

/** Builds an append that carries a response with the given index. */
function append(response: number, fields: Partial<Message>): Message {
  const responses = [Message.create({ type: MessageType.MSG_STORAGE_APPEND_RESP, index: response })];
  return Message.create({ type: MessageType.MSG_STORAGE_APPEND, responses, ...fields });
}

function entries(...indices: number[]): Entry[] {
  return indices.map((index) => ({ index, term: 1, type: 0, data: Buffer.from('x') }));
}

test('acknowledges a commit-only update immediately and writes the latest one with the next group', async () => {
  const { storage, turns } = groupCommit();
  expect(await turns(1, append(1, { term: 1, commit: 0, entries: entries(1, 2, 3) }))).toEqual([
    'write entry 1, entry 2, entry 3, commit 0',
    'sync',
    'respond 1',
  ]);
  expect(await turns(3, append(2, { term: 1, commit: 1 }), append(3, { term: 1, commit: 2 }))).toEqual([
    'respond 2',
    'respond 3',
  ]);
  expect(await turns(3, append(4, {}))).toEqual(['respond 4']);
  expect(await turns(3)).toEqual([]);
  expect(await turns(1, append(5, { entries: entries(4) }))).toEqual([
    'write commit 2',
    'write entry 4',
    'sync',
    'respond 5',
  ]);
  expect(storage.initialState().hardState).toEqual({ term: 1, vote: 0n, commit: 2 });
  expect(await turns(1, append(6, { entries: entries(5) }))).toEqual(['write entry 5', 'sync', 'respond 6']);
});

test('acknowledges an append and a later vote from the same turn only when both are durable', async () => {
  const { turns } = groupCommit();
  await turns(1, append(1, { term: 1, entries: entries(1) }));
  expect(await turns(1, append(2, { term: 1, commit: 1 }), append(3, { term: 2, vote: 3n, commit: 1 }))).toEqual([
    'write commit 1',
    'write commit 1',
    'sync',
    'respond 2',
    'respond 3',
  ]);
});

test('syncs a vote even when nothing else changed', async () => {
  const { turns } = groupCommit();
  await turns(1, append(1, { term: 1, entries: entries(1) }));
  expect(await turns(1, append(2, { term: 1, vote: 3n }))).toEqual(['write commit 0', 'sync', 'respond 2']);
});

test('syncs each commit index once on request, unless it stops first', async () => {
  const { groups, events, turns } = groupCommit();
  await turns(1, append(1, { term: 1, entries: entries(1, 2) }));
  await turns(1, append(2, { term: 1, commit: 1 }));
  void groups.syncHardState().then(() => events.push('durable'));
  expect((await turns(1)).slice(-3)).toEqual(['write commit 1', 'sync', 'durable']);
  await groups.syncHardState();
  expect(await turns(1, append(3, { term: 1, commit: 2 }))).toEqual(['respond 3']);

  const queued = groups.syncHardState();
  groups.halt();
  await expect(queued).rejects.toMatchObject({ code: 'stopped' });
  await expect(groups.syncHardState()).rejects.toMatchObject({ code: 'stopped' });
});

test('stop() rejects if the sync in flight fails', async () => {
  const error = new Error('EIO');
  const groups = new GroupCommit({
    storage: new MemoryStorage(),
    wal: { append: () => {}, sync: () => Promise.reject(error) } as unknown as Wal,
    crash: noCrashPoints,
    installSnapshot: () => Promise.resolve(),
    deliver: () => {},
    saved: () => {},
    onFatal: () => {},
  });
  groups.take(append(1, { term: 1, entries: entries(1) }));
  groups.save();
  await expect(groups.stop()).rejects.toBe(error);
});

test('keeps no entries that a later snapshot in their group has replaced', async () => {
  const { storage, turns } = groupCommit();
  const snapshot = Snapshot.create({ metadata: SnapshotMetadata.create({ index: 2, term: 2 }) });
  await turns(1, append(1, { term: 1, entries: entries(1, 2, 3, 4) }), append(2, { term: 2, commit: 2, snapshot }));
  expect([storage.firstIndex(), storage.lastIndex()]).toEqual([3, 2]);
});
