import { ResponseHeader, WatchResponse } from '@quorate/proto';
import { describe, expect, test, vi } from 'vitest';
import { CompactedError } from '../common/errors.ts';
import { fakeClient } from '../testing/fake-client.ts';
import { WatchMembers } from '../testing/watch-members.ts';

async function setUp({ sendsEarlyProgress = false } = {}) {
  const { clock, network, client } = fakeClient(['a:1']);
  network.behavior.set('a:1', Buffer.alloc(0));
  const members = new WatchMembers(network);
  members.sendsEarlyProgress = sendsEarlyProgress;
  const watcher = client.watch('quiet');
  await clock.run(1);
  const reconnect = async (): Promise<void> => {
    members.cut();
    members.holdsEvents = false;
    await clock.run(5_000);
  };
  return { clock, client, members, watcher, reconnect };
}

const eventAt = (modRevision: number) => ({ value: { kind: 'events', events: [{ kv: { modRevision } }] } });

test('a quiet watch resumes after each compaction, and its reader sees only events', async () => {
  const { clock, members, watcher, reconnect } = await setUp();
  for (let round = 0; round < 2; round++) {
    await clock.run(100_000);
    members.compactRevision = members.commit('other');
    await clock.run(30_000);
    await reconnect();
  }
  members.commit('quiet');
  expect(await watcher.next()).toMatchObject(eventAt(4));
});

test('a watch that started in the past advances although the store is idle', async () => {
  const { clock, members, watcher, reconnect } = await setUp();
  members.commit('other');
  await reconnect();
  await clock.run(30_000);
  members.compactRevision = members.revision;
  await reconnect();
  members.commit('quiet');
  expect(await watcher.next()).toMatchObject(eventAt(3));
});

test.each([false, true])(
  'a missed event that was compacted throws (early progress: %s)',
  async (sendsEarlyProgress) => {
    const { clock, members, watcher, reconnect } = await setUp({ sendsEarlyProgress });
    members.holdsEvents = true;
    members.commit('quiet');
    members.compactRevision = members.commit('other');
    await clock.run(100_000);
    await reconnect();
    members.commit('quiet');
    await expect(watcher.next()).rejects.toThrow(CompactedError);
  },
);

test('a progress response that a create response overtook does not advance the new watch', async () => {
  const { clock, client, members, reconnect } = await setUp();
  const revision = members.commit('past');
  members.holdsEvents = true;
  await clock.run(30_000);
  const late = client.watch('past', { startRevision: revision });
  await clock.run(1);
  const header = ResponseHeader.create({ revision });
  members.streams[0]!.send(WatchResponse.encode(WatchResponse.create({ header, watchId: -1n })));
  await clock.run(1);
  await reconnect();
  members.commit('past');
  expect(await late.next()).toMatchObject(eventAt(revision));
});

test.each(['watch', 'client'])('leaves no timer after the %s is closed', async (closed) => {
  const { clock, client, watcher } = await setUp();
  await clock.run(40_000);
  if (closed === 'watch') watcher.cancel();
  else client.close();
  await clock.run(1);
  expect(clock.timerCount).toBe(0);
});

test('a quiet watch resumes after a compaction although each stream lasts only seconds', async () => {
  const { members, watcher, reconnect } = await setUp();
  members.commit('other');
  const revision = members.commit('other');
  await reconnect();
  members.compactRevision = revision;
  await reconnect();
  members.commit('quiet');
  expect(await watcher.next()).toMatchObject(eventAt(4));
});

test('a quiet watch advances after another watch of its stream was compacted', async () => {
  const { clock, client, members, watcher, reconnect } = await setUp();
  members.keepsCompactedWatches = true;
  members.compactRevision = members.commit('other');
  await expect(client.watch('other', { startRevision: 1 }).next()).rejects.toThrow(CompactedError);
  const revision = members.commit('other');
  await clock.run(31_000);
  members.compactRevision = revision;
  await reconnect();
  members.commit('quiet');
  expect(await watcher.next()).toMatchObject(eventAt(4));
});

test('a reader gets a later progress response instead of one that predates its watch', async () => {
  const { clock, client, members } = await setUp();
  const revision = members.commit('past');
  members.holdsEvents = true;
  await clock.run(100_000);
  const late = client.watch('past', { startRevision: revision });
  late.requestProgress();
  await clock.run(1);
  const header = ResponseHeader.create({ revision });
  members.streams[0]!.send(WatchResponse.encode(WatchResponse.create({ header, watchId: -1n })));
  await clock.run(1);
  members.holdsEvents = false;
  members.deliver();
  await clock.run(30_000);
  expect(await late.next()).toMatchObject(eventAt(revision));
  expect(await late.next()).toMatchObject({ value: { kind: 'progress', header: { revision } } });
});

test('a watch that started in the past gets progress on an idle store after ignored requests', async () => {
  const { clock, client, members } = await setUp();
  const revision = members.commit('other');
  members.holdsEvents = true;
  await clock.run(100_000);
  members.holdsEvents = false;
  const late = client.watch('past', { startRevision: revision });
  late.requestProgress();
  const onUpdate = vi.fn();
  void late.next().then(onUpdate);
  await clock.run(100);
  expect(onUpdate.mock.calls).toMatchObject([[{ value: { kind: 'progress', header: { revision } } }]]);
});

describe('on a server whose progress responses overtake events', () => {
  test('a requested response reports only the revision reached, and the watch skips nothing', async () => {
    const { members, watcher, reconnect } = await setUp({ sendsEarlyProgress: true });
    members.holdsEvents = true;
    members.commit('quiet');
    watcher.requestProgress();
    expect(await watcher.next()).toMatchObject({ value: { kind: 'progress', header: { revision: 1 } } });
    await reconnect();
    members.commit('quiet');
    expect(await watcher.next()).toMatchObject(eventAt(2));
  });

  test('progressNotify advances a watch, and the stream sends no periodic requests', async () => {
    const { clock, client, members, watcher, reconnect } = await setUp({ sendsEarlyProgress: true });
    const notified = client.watch('quiet', { progressNotify: true });
    watcher.cancel();
    await clock.run(1);
    const onRequest = vi.spyOn(members.streams[0]!, 'onRequest');
    const revision = members.commit('other');
    members.notifyProgress();
    await clock.run(100_000);
    expect(onRequest).not.toHaveBeenCalled();
    members.compactRevision = revision;
    await reconnect();
    members.commit('quiet');
    expect(await notified.next()).toMatchObject({ value: { kind: 'progress', header: { revision } } });
    expect(await notified.next()).toMatchObject(eventAt(3));
  });
});
