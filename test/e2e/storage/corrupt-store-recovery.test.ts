/**
 * Corrupts the store of a real member. It must never return wrong data, must report the corruption
 * and refuse to restart, and must be rebuildable from its peers with the documented command.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { RawClient } from '../../support/clients/raw-client.ts';
import { leaderOf } from '../../support/cluster/storm.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';
import { type CorruptPart, corruptStore } from '../../support/storage/page-corruption.ts';

/** Generous timeouts for a busy host. */
const limitMs = 60_000;
const needle = 'the needle in the store';
/** The log is compacted often, so that no member can rebuild its store from its own WAL. */
const shortLog = ['--snapshot-count', '100', '--snapshot-catchup-entries', '20', '--kept-log-bytes', '0'];

let cluster: KvdCluster | undefined;
const clients: RawClient[] = [];
afterEach(async () => {
  for (const client of clients.splice(0)) client.close();
  await cluster?.close();
  cluster = undefined;
});

function clientOf(member: KvdProcess): RawClient {
  const client = new RawClient(member.endpoint);
  clients.push(client);
  return client;
}

/** 400 keys with self-identifying values, enough for a tree with branch pages. */
async function fill(client: RawClient): Promise<void> {
  await client.put('needle', needle);
  for (let batch = 0; batch < 20; batch++) {
    const pairs = Array.from({ length: 20 }, (_, i) => `key ${batch * 20 + i}`);
    await client.putAll(pairs.map((key) => [key, `${key} `.repeat(40)] as const));
  }
  for (let i = 0; i < 120; i++) await client.put('counter', String(i));
}

/** Starts three members and fills them with data. */
async function filled(...flags: string[]): Promise<readonly [KvdProcess, KvdProcess, KvdProcess]> {
  cluster = await KvdCluster.start(3, [...shortLog, ...flags]);
  await fill(clientOf(cluster.members[0]!));
  return cluster.members as readonly KvdProcess[] as readonly [KvdProcess, KvdProcess, KvdProcess];
}

/** Checks that all members have the same hash at the same revision. */
async function expectCaughtUp(members: readonly KvdProcess[]): Promise<void> {
  const { header } = await clientOf(members[0]!).put('level', 'with each other');
  const revision = header!.revision;
  const all = members.map((member) => clientOf(member));
  await waitFor('members at the same revision', limitMs, async () => {
    const statuses = await Promise.all(all.map((client) => client.hashKv()));
    return statuses.every((status) => status.header!.revision >= revision) ? true : undefined;
  });
  const hashes = await Promise.all(all.map((client) => client.hashKv(revision)));
  expect(new Set(hashes.map(({ hash }) => hash)).size).toBe(1);
}

/**
 * Checks that every response has the written value; errors are allowed. Returns the number of
 * responses.
 */
async function readEverything(client: RawClient): Promise<number> {
  let responses = 0;
  for (let i = 0; i < 400; i++) {
    const key = `key ${i}`;
    const response = await client.range({ key: Buffer.from(key), serializable: true }, 5_000).catch(() => undefined);
    if (response === undefined) break;
    expect(response.kvs.map(({ value }) => value.toString())).toEqual([`${key} `.repeat(40)]);
    responses++;
  }
  return responses;
}

async function roles(members: readonly KvdProcess[]): Promise<{ leader: KvdProcess; others: KvdProcess[] }> {
  const leader = await leaderOf({ members });
  return { leader, others: members.filter((member) => member !== leader) };
}

const markerOf = (member: KvdProcess): string => join(member.options.directory, 'store-damaged');

describe('a member whose store was corrupted while it was down', () => {
  test.each<CorruptPart>(['leafKey', 'branch', 'meta'])(
    'refuses to start, and is rebuilt from its peers with one command: a byte of its %s',
    async (part) => {
      const [one, two, corrupted] = await filled();
      await corrupted.kill('SIGTERM');
      corruptStore(corrupted.options.directory, part, needle);
      corrupted.start();
      expect(await corrupted.exited()).toBe(3);
      expect(corrupted.log()).toContain('Copy the store from a peer');
      expect(existsSync(markerOf(corrupted))).toBe(true);
      // The next startup must fail immediately.
      corrupted.start();
      expect(await corrupted.exited()).toBe(3);
      expect(corrupted.log()).toContain('the store is marked as corrupt');
      await clientOf(one).put('the others', 'go on');
      expect((await clientOf(two).range({ key: Buffer.from('the others') })).count).toBe(1);
      corrupted.start({ flags: ['--rebuild-store=damaged'] });
      await corrupted.healthy(limitMs);
      expect(existsSync(markerOf(corrupted))).toBe(false);
      expect(existsSync(join(corrupted.options.directory, 'db.damaged'))).toBe(true);
      await expectCaughtUp([one, two, corrupted]);
      expect(await readEverything(clientOf(corrupted))).toBe(400);
      // The flag can stay set, because it leaves an intact store alone.
      await corrupted.kill('SIGTERM');
      corrupted.start({ flags: ['--rebuild-store=damaged'] });
      await corrupted.healthy(limitMs);
      expect(corrupted.log().match(/rebuilt the store/g)).toHaveLength(1);
    },
    3 * limitMs,
  );
});

describe('a member whose store is corrupted while it runs', () => {
  test(
    'detects it by scrubbing and exits, while the others continue',
    async () => {
      const [one, two, corrupted] = await filled('--scrub-interval', '200ms');
      // A lagging member could get a snapshot, which would replace the corrupted store.
      await expectCaughtUp([one, two, corrupted]);
      corruptStore(corrupted.options.directory, 'value', needle);
      expect(await corrupted.exited()).toBe(3);
      expect(corrupted.log()).toContain('row does not match its checksum');
      await clientOf(one).put('the others', 'go on');
      corrupted.start({ flags: ['--rebuild-store=damaged'] });
      await corrupted.healthy(limitMs);
      await expectCaughtUp([one, two, corrupted]);
    },
    3 * limitMs,
  );

  test(
    'never returns corrupt data to a read, even as the leader',
    async () => {
      const members = await filled('--scrub-interval', '0');
      const { leader, others } = await roles(members);
      corruptStore(leader.options.directory, 'value', needle);
      const response = clientOf(leader).range({ key: Buffer.from('needle') });
      await expect(response).rejects.toThrow();
      expect(await leader.exited()).toBe(3);
      expect(existsSync(markerOf(leader))).toBe(true);
      await waitFor('another leader', limitMs, () =>
        clientOf(others[0]!)
          .put('the others', 'go on')
          .catch(() => undefined),
      );
      leader.start({ flags: ['--rebuild-store=damaged'] });
      await leader.healthy(limitMs);
      await expectCaughtUp(members);
    },
    3 * limitMs,
  );

  test(
    'does not replicate it in a snapshot',
    async () => {
      const members = await filled('--scrub-interval', '0');
      const { leader, others } = await roles(members);
      const late = others[0]!;
      await late.kill('SIGTERM');
      const client = clientOf(leader);
      for (let i = 0; i < 300; i++) await client.put('counter', String(i));
      corruptStore(leader.options.directory, 'value', needle);
      late.start();
      expect(await leader.exited()).toBe(3);
      expect(leader.log()).toContain('row does not match its checksum');
      // It receives its snapshot from the next leader.
      await late.healthy(limitMs);
      expect(existsSync(markerOf(late))).toBe(false);
      leader.start({ flags: ['--rebuild-store=damaged'] });
      await leader.healthy(limitMs);
      await expectCaughtUp(members);
    },
    3 * limitMs,
  );
});
