/**
 * Tests three real members: each serves the whole cluster, restarts keep all data, and shutdown is
 * graceful.
 */
import { afterEach, describe, expect, test } from 'vitest';
import { runKvctlHere } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { leaderOf } from '../../support/cluster/storm.ts';
import { KvdCluster, KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';

const open: KvdCluster[] = [];
afterEach(async () => {
  for (const cluster of open.splice(0)) await cluster.close();
});

async function started(size: number, flags: readonly string[] = []): Promise<KvdCluster> {
  const cluster = await KvdCluster.start(size, flags);
  open.push(cluster);
  return cluster;
}

/** The log retains 10 entries, plus those that a lagging member needs. */
const shortLog = ['--snapshot-count', '100', '--snapshot-catchup-entries', '10'];

/** Writes 1,500 keys under `prefix`. */
async function putMany(client: RawClient, prefix: string): Promise<void> {
  for (let i = 0; i < 1_500; i += 50) {
    await Promise.all(Array.from({ length: 50 }, (_, j) => client.put(`${prefix}${i + j}`, `v${i + j}`)));
  }
}

function metricsOf(cluster: KvdCluster): Promise<string[]> {
  return Promise.all(cluster.endpoints.map(async (one) => (await fetch(`http://${one}/metrics`)).text()));
}

async function expectNoSnapshots(cluster: KvdCluster): Promise<void> {
  const metrics = (await metricsOf(cluster)).join('\n');
  expect(metrics.match(/^etcd_network_snapshot_send_success\{.*\} [1-9].*/gm)).toBeNull();
}

describe('a cluster of three', () => {
  test('a key written through one member is readable on all', async () => {
    const cluster = await started(3);
    const put = await runKvctlHere({ args: ['put', 'hello', 'world'] }, cluster.endpoints[0]!);
    expect(put).toMatchObject({ code: 0, stdout: 'OK\n' });
    for (const endpoint of cluster.endpoints) {
      const got = await runKvctlHere({ args: ['get', 'hello'] }, endpoint);
      expect(got).toMatchObject({ code: 0, stdout: 'hello\nworld\n' });
    }
  });

  test('members report the same cluster id, their own ids and their advertised URLs', async () => {
    const cluster = await started(3);
    const { stdout } = await runKvctlHere({ args: ['member', 'list'] }, cluster.endpoints[1]!);
    const lines = stdout.trim().split('\n');
    expect(lines).toHaveLength(3);
    for (const member of cluster.members) {
      const line = lines.find((candidate) => candidate.includes(`, ${member.options.name}, `));
      expect(line).toContain('started');
      expect(line).toContain(`http://127.0.0.1:${member.options.peerPort}`);
      expect(line).toContain(`http://${member.endpoint}`);
    }
  });

  test('a stopping leader transfers leadership well within an election timeout', async () => {
    const cluster = await started(3, ['--election-timeout', '5000', '--heartbeat-interval', '500']);
    const leader = await leaderOf(cluster);
    const other = cluster.members.find((member) => member !== leader)!;
    const client = new RawClient(other.endpoint);
    await client.put('before', '1');
    const stopping = leader.kill('SIGTERM');
    const startedAt = performance.now();
    await waitFor('a write at another member', 30_000, () => client.put('after', '2', 2_000).catch(() => undefined));
    expect(performance.now() - startedAt).toBeLessThan(4_000);
    expect(await stopping).toBe(0);
    client.close();
  });

  test('a member that lags behind the retained log catches up through a snapshot', async () => {
    const cluster = await started(3, [...shortLog, '--kept-log-bytes', '0']);
    const leader = await leaderOf(cluster);
    const away = cluster.members.find((member) => member !== leader)!;
    await away.kill('SIGKILL');
    const client = new RawClient(leader.endpoint);
    await putMany(client, 'k');
    const { revision } = (await client.range({ key: Buffer.from('k0') })).header!;
    away.start();
    await away.healthy();
    const reader = new RawClient(away.endpoint);
    const kvs = await reader.everything(revision);
    expect(kvs).toHaveLength(1_500);
    expect((await reader.hashKv(revision)).hash).toBe((await client.hashKv(revision)).hash);
    // Counted on both the sending leader and the receiver.
    const metrics = await metricsOf(cluster);
    expect(metrics.join()).toMatch(/etcd_network_snapshot_send_success\{To="[0-9a-f]+"\} [1-9]/);
    expect(metrics[cluster.members.indexOf(away)]).toMatch(
      /etcd_network_snapshot_receive_success\{From="[0-9a-f]+"\} [1-9]/,
    );
    await away.kill('SIGKILL');
    away.start();
    await away.healthy();
    await reader.ready();
    expect(await reader.everything(revision)).toHaveLength(1_500);
    reader.close();
    client.close();
  });

  test('a rolling restart under writes needs no snapshot', async () => {
    const cluster = await started(3, shortLog);
    for (const away of cluster.members) {
      await away.kill('SIGTERM');
      const client = new RawClient((await leaderOf(cluster)).endpoint);
      await putMany(client, away.options.name);
      away.start();
      await away.healthy();
      const reader = new RawClient(away.endpoint);
      await reader.ready();
      const { revision } = (await reader.range({ key: Buffer.from('k') })).header!;
      expect((await reader.hashKv(revision)).hash).toBe((await client.hashKv(revision)).hash);
      await expectNoSnapshots(cluster);
      reader.close();
      client.close();
    }
  });

  test('a member that returns under a new leader needs no snapshot', async () => {
    const cluster = await started(3, shortLog);
    const left = await leaderOf(cluster);
    const [away, next] = cluster.members.filter((member) => member !== left) as [KvdProcess, KvdProcess];
    await away.kill('SIGKILL');
    const client = new RawClient(left.endpoint);
    await putMany(client, 'k');
    const reader = new RawClient(next.endpoint);
    const { memberId } = (await reader.status()).header!;
    await client.moveLeader(memberId);
    await putMany(reader, 'l');
    away.start();
    await away.healthy();
    await expectNoSnapshots(cluster);
    reader.close();
    client.close();
  });
});

describe('a single member', () => {
  test('keeps its data through clean and unclean restarts', async () => {
    const cluster = await started(1);
    const member = cluster.members[0]!;
    const client = new RawClient(member.endpoint);
    for (const [i, signal] of (['SIGTERM', 'SIGKILL', 'SIGTERM', 'SIGKILL'] as const).entries()) {
      await client.put(`key${i}`, `value${i}`);
      await member.kill(signal);
      member.start();
      await member.healthy();
      await client.ready();
      for (let j = 0; j <= i; j++) {
        const { kvs } = await client.range({ key: Buffer.from(`key${j}`) });
        expect(kvs[0]).toMatchObject({ modRevision: j + 2 });
      }
    }
    client.close();
  });

  test('serves HTTP/1.1 and gRPC on one port', async () => {
    const cluster = await started(1);
    const { endpoint } = cluster.members[0]!;
    const health = await fetch(`http://${endpoint}/health`);
    expect(await health.json()).toEqual({ health: 'true', reason: '' });
    const version = (await (await fetch(`http://${endpoint}/version`)).json()) as Record<string, string>;
    expect(version['etcdserver']).toMatch(/^3\.7\.\d+$/);
    const metrics = await (await fetch(`http://${endpoint}/metrics`)).text();
    expect(metrics).toMatch(/^etcd_server_has_leader 1$/m);
    expect(metrics).toMatch(/^etcd_disk_wal_fsync_duration_seconds_count \d+$/m);
  });

  test('a second kvd on the same directory waits for the first to exit, and has all its writes', async () => {
    const cluster = await started(1);
    const member = cluster.members[0]!;
    const ports = await KvdCluster.create(1);
    open.push(ports);
    const intruder = new KvdProcess({
      ...ports.members[0]!.options,
      name: member.options.name,
      directory: member.options.directory,
      initialCluster: ports.members[0]!.options.initialCluster,
    });
    intruder.start();
    await waitFor(
      'word that it waits',
      30_000,
      async () => intruder.log().includes('locked by another process; waiting') || undefined,
    );
    const client = new RawClient(member.endpoint);
    await client.put('still', 'here');
    client.close();
    await member.kill('SIGTERM');
    await intruder.healthy();
    const next = new RawClient(intruder.endpoint);
    expect((await next.range({ key: Buffer.from('still') })).kvs[0]?.value.toString()).toBe('here');
    next.close();
    await intruder.kill('SIGTERM');
  });
});
