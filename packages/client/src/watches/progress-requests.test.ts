import { ResponseHeader, WatchResponse } from '@quorate/proto';
import { expect, test } from 'vitest';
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
