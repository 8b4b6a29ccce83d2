/**
 * Tests members that freeze with their connections open, as under a debugger or on a swapping host.
 * A leader confirms a read with only some of its followers, so each follower is frozen in turn.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { RawClient } from '../../support/clients/raw-client.ts';
import { leaderOf } from '../../support/cluster/storm.ts';
import { calm, KvdCluster, type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';

let cluster: KvdCluster;
const clients: RawClient[] = [];

beforeAll(async () => {
  cluster = await KvdCluster.start(3, calm);
});

afterAll(async () => {
  for (const client of clients) client.close();
  await cluster?.close();
});

function clientOf(member: KvdProcess): RawClient {
  const client = new RawClient(member.endpoint);
  clients.push(client);
  return client;
}

async function read(client: RawClient, key: string): Promise<string | undefined> {
  const { kvs } = await client.range({ key: Buffer.from(key) });
  return kvs[0]?.value.toString();
}

/** Performs `count` sequential puts and reads. */
async function putAndRead(client: RawClient, tag: string, count: number): Promise<void> {
  for (let i = 0; i < count; i++) {
    await client.put('k', `${tag} ${i}`);
    expect(await read(client, 'k')).toBe(`${tag} ${i}`);
  }
}

test('reads and writes continue while either follower is frozen', async () => {
  const leader = await leaderOf(cluster);
  const client = clientOf(leader);
  for (const follower of cluster.members.filter((member) => member !== leader)) {
    await putAndRead(client, 'before', 20);
    follower.signal('SIGSTOP');
    await putAndRead(client, 'concurrent', 100);
    follower.signal('SIGCONT');
    await follower.healthy();
    expect(await read(clientOf(follower), 'k')).toBe('concurrent 99');
  }
  expect(await leaderOf(cluster)).toBe(leader);
});

test('a frozen leader that was replaced serves no stale read when it resumes', async () => {
  const former = await leaderOf(cluster);
  const others = cluster.members.filter((member) => member !== former);
  const sleeping = clientOf(former);
  await sleeping.put('k', 'old');
  former.signal('SIGSTOP');
  const awake = clientOf(others[0]!);
  await waitFor('a put by the others', 30_000, () =>
    awake.put('k', 'new', 2_000).then(
      () => true,
      () => undefined,
    ),
  );
  // These requests are in its socket when it resumes, before it can learn about its successor.
  const responses = Array.from({ length: 20 }, () => read(sleeping, 'k').catch(() => 'rejected'));
  former.signal('SIGCONT');
  expect(new Set(await Promise.all(responses))).not.toContain('old');
  await waitFor('a read by the former leader', 30_000, async () => {
    const value = await read(sleeping, 'k').catch(() => undefined);
    expect(value).not.toBe('old');
    return value;
  });
});
