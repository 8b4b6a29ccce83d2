/**
 * Checks that `kvctl check consistency` passes on correct clusters despite crashes, and detects
 * broken ones. A signal stops each run once it has recorded enough.
 */
import { cpSync, rmSync } from 'node:fs';
import { afterEach, describe, expect, test } from 'vitest';
import { type CommandResult, runKvctl } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { freshRandom, storm } from '../../support/cluster/storm.ts';
import { CachingProxy } from '../../support/network/caching-proxy.ts';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

async function kvd(size: number): Promise<KvdCluster> {
  const cluster = await KvdCluster.start(size);
  cleanups.push(() => cluster.close());
  return cluster;
}

/** Runs the check until `scenario` finishes. */
async function checkDuring(endpoints: readonly string[], scenario: () => Promise<unknown>): Promise<CommandResult> {
  const stop = new AbortController();
  const args = ['check', 'consistency', '--endpoints', endpoints.join(), '--duration', '10m'];
  const checking = runKvctl(args, { limitMs: 110_000, stop: stop.signal });
  try {
    await scenario();
  } finally {
    stop.abort();
  }
  return checking;
}

/** Resolves when this many writes have reached the cluster. */
async function written(endpoint: string, count: number): Promise<void> {
  const client = new RawClient(endpoint);
  try {
    /** Undefined while the member does not respond. */
    const revision = (): Promise<number | undefined> =>
      client.status().then(
        ({ header }) => header!.revision,
        () => undefined,
      );
    const first = await waitFor('a revision', 60_000, revision);
    await waitFor('writes of the check', 60_000, async () =>
      ((await revision()) ?? 0) >= first + count ? true : undefined,
    );
  } finally {
    client.close();
  }
}

describe('it passes', () => {
  test('while the kvd leader is killed twice', async () => {
    const cluster = await kvd(3);
    const endpoint = cluster.endpoints[0]!;
    const result = await checkDuring(cluster.endpoints, async () => {
      await written(endpoint, 50);
      let left = 2;
      const options = { cluster, random: freshRandom(), downMs: 1_000, restMs: 500 };
      await storm({ ...options, victims: (leader) => [leader], until: () => left-- === 0 });
      await written(endpoint, 50);
    });
    expect(result).toMatchObject({ code: 0, stderr: '', stdout: expect.stringMatching(/\nPASS\n$/) });
  });

  test('while a member of etcd is killed', needsEtcd, async () => {
    const members = await EtcdProcess.startCluster(3, etcdsToCompare().at(-1)!);
    cleanups.push(() => members.map((member) => member.stop()));
    const endpoints = members.map(({ endpoint }) => endpoint);
    const result = await checkDuring(endpoints, async () => {
      await written(endpoints[1]!, 50);
      await members[0]!.kill();
      await written(endpoints[1]!, 50);
      await members[0]!.up();
      await written(endpoints[1]!, 50);
    });
    expect(result).toMatchObject({ code: 0, stderr: '', stdout: expect.stringMatching(/\nPASS\n$/) });
  });
});

describe('it finds', () => {
  test('three single-member clusters that pose as one', async () => {
    const lone = (await Promise.all([kvd(1), kvd(1), kvd(1)])).flatMap(({ endpoints }) => endpoints);
    const result = await checkDuring(lone, () => Promise.all(lone.map((endpoint) => written(endpoint, 10))));
    expect(result).toMatchObject({ code: 1, stdout: expect.stringContaining('FAIL: the endpoints belong to two') });
  });

  test('a member restored from an old copy', async () => {
    const cluster = await kvd(1);
    const member = cluster.members[0]!;
    const { directory } = member.options;
    await member.kill('SIGTERM');
    cpSync(directory, `${directory}.old`, { recursive: true });
    member.start();
    await member.healthy();
    const result = await checkDuring(cluster.endpoints, async () => {
      await written(member.endpoint, 50);
      await member.kill('SIGTERM');
      rmSync(directory, { recursive: true });
      cpSync(`${directory}.old`, directory, { recursive: true });
      member.start();
      await member.healthy();
      await written(member.endpoint, 10);
    });
    expect(result).toMatchObject({ code: 1, stdout: expect.stringMatching(/FAIL: member \w+ went back in time/) });
  });

  test('a proxy that serves reads from a cache', async () => {
    const cluster = await kvd(1);
    const endpoint = cluster.endpoints[0]!;
    const proxy = await CachingProxy.to(endpoint);
    cleanups.push(() => proxy.close());
    const result = await checkDuring([endpoint, proxy.endpoint], () => written(endpoint, 200));
    expect(result).toMatchObject({ code: 1, stdout: expect.stringMatching(/FAIL: member \w+ went back in time/) });
    expect(result.stdout).toContain(`via ${proxy.endpoint}`);
  });
});
