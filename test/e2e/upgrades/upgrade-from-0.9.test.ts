/** Data directories and clusters of 0.9.0, written by a build of that release. */
import { cpSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { needs } from '@quorate/base/testing';
import { computeClusterId } from '@quorate/server';
import { Client, open, type Quorate } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { lossyClient } from '../../support/clients/lossy-client.ts';
import { freePorts } from '../../support/ports.ts';
import { type Bootstrap, lastRelease, MixedCluster, soon } from '../../support/upgrades/mixed-cluster.ts';
import { releasedBuild } from '../../support/upgrades/released.ts';

const earlier = await lastRelease();
const withHistory = needs('the history of this repository', earlier.open !== undefined);

function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-upgrade-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

async function clusterOf(bootstrap: Bootstrap): Promise<MixedCluster> {
  const cluster = new MixedCluster(earlier, temporaryDirectory(), await freePorts(3), bootstrap);
  onTestFinished(() => cluster.close());
  return cluster;
}

/** Everything that a client can read, including the history. */
async function contentsOf(db: Quorate, oldRevision: number) {
  const { header, kvs } = await db.kv.get('', { prefix: true });
  const { hash, compactRevision } = await db.rpc.maintenance.hashKV({});
  const leases = (await db.rpc.lease.leaseLeases({})).leases.map(async ({ id }) => {
    const { grantedTTL, keys } = await db.lease.timeToLive(id, { keys: true });
    return { id, grantedTTL, keys };
  });
  return {
    ...{ clusterId: header!.clusterId, memberId: header!.memberId, revision: header!.revision },
    ...{ kvs, hash, compactRevision, leases: await Promise.all(leases) },
    oldKvs: (await db.kv.get('', { prefix: true, revision: oldRevision })).kvs,
    users: (await db.auth.userList()).users,
    roles: (await db.auth.userGet('alice')).roles,
    permissions: (await db.auth.roleGet('reader')).perm,
  };
}

test('a data directory opens whole, after a clean stop and after a crash', withHistory, async () => {
  const directory = temporaryDirectory();
  const [stopped, crashed] = [join(directory, 'stopped'), join(directory, 'crashed')];
  // Several WAL segments, and rare commits so that a crash leaves the store behind the WAL.
  const tuning = {
    walSegmentBytes: 64 * 1024,
    backendBatchIntervalMs: 60_000,
    autoCompaction: false,
    // Not a public option, but passed on: saves the key index of a small store too.
    indexFileVersionsMin: 100,
  } as const;
  const options = { tuning, listenClientUrls: ['http://127.0.0.1:0'] };
  const first = await earlier.open!({ ...options, dataDir: stopped });
  await Promise.all(Array.from({ length: 300 }, (_, i) => first.kv.put(`key/${i % 100}`, `${i}`.repeat(200))));
  await first.kv.compact(50, { physical: true });
  await first.kv.put('leased', 'v', { lease: (await first.lease.grant(600)).id });
  for (const name of ['root', 'alice']) await first.auth.userAdd(name, `password of ${name}`);
  for (const role of ['root', 'reader']) await first.auth.roleAdd(role);
  await first.auth.roleGrantPermission('reader', 'READ', 'key/', { prefix: true });
  await first.auth.userGrantRole('root', 'root');
  await first.auth.userGrantRole('alice', 'reader');
  await first.auth.enable();
  await first.close();

  const old = await earlier.open!({ ...options, dataDir: stopped });
  await old.kv.delete('key/2', { prefix: true });
  await old.kv.put('leased later', 'v', { lease: (await old.lease.grant(900)).id });
  const expected = await contentsOf(old, 60);
  cpSync(stopped, crashed, { recursive: true, filter: (path) => basename(path) !== 'lock.tmp' });
  await old.close();
  expect(expected).toMatchObject({ revision: 304, compactRevision: 50, users: ['alice', 'root'] });
  expect([expected.kvs.length, expected.leases.length, expected.permissions.length]).toEqual([91, 2, 1]);
  expect(readdirSync(stopped)).toContain('db.index');
  expect(readdirSync(join(stopped, 'wal')).filter((name) => name.endsWith('.wal')).length).toBeGreaterThan(1);

  for (const dataDir of [stopped, crashed]) {
    const messages: string[] = [];
    const log = (message: string): void => void messages.push(message);
    const db = await open({ ...options, dataDir, logger: { debug: log, info: log, warn: log, error: log } });
    const endpoints = [`http://127.0.0.1:${db.clientPorts[0]}`];
    const alice = new Client({ endpoints, username: 'alice', password: 'password of alice' });
    try {
      expect(await contentsOf(db, 60)).toEqual(expected);
      // An unreadable saved index is logged, and then rebuilt from the store.
      expect(messages.filter((message) => message.includes('rebuilding it from the store'))).toEqual([]);
      expect((await alice.kv.get('key/1')).kvs).toHaveLength(1);
      await expect(alice.kv.get('leased')).rejects.toThrow('permission denied');
    } finally {
      alice.close();
      await db.close();
    }
  }
});

test.for(['static', 'self'] as const)(
  'a cluster with %s bootstrap upgrades one member at a time under writes and keeps its IDs',
  withHistory,
  async (bootstrap) => {
    const cluster = await clusterOf(bootstrap);
    await cluster.start();
    const identities = await cluster.identities();
    await cluster.underWrites(async () => {
      for (const at of [0, 1, 2]) await cluster.replace(at, 'new', 'long');
    });
    expect(cluster.statesSent).toContain('old to new');
    expect(await cluster.identities()).toEqual(identities);
    await cluster.expectEqual();
  },
);

test('old and new clients lose and duplicate no write through upgrade, rollback and opt-in', withHistory, async () => {
  const ports = await freePorts(6);
  const cluster = new MixedCluster(earlier, temporaryDirectory(), ports.slice(0, 3));
  onTestFinished(() => cluster.close());
  cluster.clientPorts = ports.slice(3);
  await cluster.start();
  const endpoints = cluster.clientPorts.map((port) => `127.0.0.1:${port}`);
  const old = await releasedBuild('514571d9')!.load<{ Client: typeof Client }>('client');
  const clients = [new old.Client({ endpoints }), new Client({ endpoints })];
  onTestFinished(() => {
    for (const client of clients) client.close();
  });
  const acknowledged = new Map<string, number>();
  let isOver = false;
  const writes = clients.map(async ({ kv }, at) => {
    for (let n = 0; !isOver; n++) {
      const key = `client/${at}/${n}`;
      const response = await kv.put(key, 'v', {}, { timeoutMs: 5_000 }).catch(() => undefined);
      if (response !== undefined) acknowledged.set(key, response.header.revision);
      await sleep(10);
    }
  });
  let probes = 0;
  const survivesLostResponse = async (): Promise<boolean> => {
    const { client, loseNext } = lossyClient(endpoints);
    loseNext();
    const [{ status }] = await Promise.allSettled([client.kv.put(`client/probe/${probes++}`, 'v')]);
    client.close();
    return status === 'fulfilled';
  };

  try {
    for (const at of [0, 1, 2]) {
      await cluster.replace(at, 'new', 'short');
      expect(await survivesLostResponse()).toBe(false);
    }
    await cluster.replace(0, 'old', 'short');
    // The request takes effect only when the last old member is gone.
    cluster.newOptions = { exactlyOnce: true };
    await cluster.replace(1, 'new', 'short');
    expect(await survivesLostResponse()).toBe(false);
    await cluster.replace(0, 'new', 'short');
    await expect.poll(survivesLostResponse, soon).toBe(true);
    await cluster.replace(2, 'new', 'long');
  } finally {
    isOver = true;
    await Promise.all(writes);
  }

  const { kvs } = await clients[1]!.kv.get('client/', { prefix: true });
  expect(kvs.filter(({ version }) => version > 1)).toEqual([]);
  const stored = new Map(kvs.map(({ key, modRevision }) => [String(key), modRevision]));
  expect([...acknowledged].filter(([key, revision]) => stored.get(key) !== revision)).toEqual([]);
  expect(new Set([...acknowledged.keys()].map((key) => key.split('/')[1]))).toEqual(new Set(['0', '1']));
  await cluster.expectEqual();
  await expect(cluster.replace(2, 'old', 'short')).rejects.toThrow('the cluster needs kvd 0.10.0');
});

test('a directory goes back to 0.9.0 after writes from a new client', withHistory, async () => {
  const options = { dataDir: temporaryDirectory(), listenClientUrls: ['http://127.0.0.1:0'] };
  await (await earlier.open!(options)).close();
  const upgraded = await open(options);
  const client = new Client({ endpoints: [`127.0.0.1:${upgraded.clientPorts[0]}`] });
  await client.text.put('k', 'written by 0.10.0');
  client.close();
  await upgraded.close();
  const rolledBack = await earlier.open!(options);
  onTestFinished(() => rolledBack.close());
  expect(await rolledBack.text.get('k')).toBe('written by 0.10.0');
});

test("initial members of both versions bootstrap one cluster, with etcd's ID", withHistory, async () => {
  const cluster = await clusterOf('self');
  await cluster.start(['new', 'old', 'new']);
  const identities = await cluster.identities();
  const clusterId = computeClusterId(identities.map(({ memberId }) => memberId));
  expect(identities).toMatchObject([{ clusterId }, { clusterId }, { clusterId }]);
});

test('a member of a cluster with a unique ID can be downgraded', withHistory, async () => {
  const cluster = await clusterOf('self');
  await cluster.start(['new', 'new', 'new']);
  const identities = await cluster.identities();
  expect(identities[0]!.clusterId).not.toBe(computeClusterId(identities.map(({ memberId }) => memberId)));
  await cluster.replace(1, 'old', 'long');
  expect(await cluster.identities()).toEqual(identities);
  await cluster.expectEqual();
});
