/**
 * Tests leases end to end: etcdctl's output matches etcd's, keys expire despite leader crashes, and
 * leases survive restarts.
 */
import { LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, services } from '@quorate/proto';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { neutralEnvironment, runBytes } from '../../support/cli/byte-command.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { leaderOf } from '../../support/cluster/storm.ts';
import { installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';
import { etcdTwin, kvdTwin, normalize, type Twin } from '../../support/servers/paired-clusters.ts';
import { countingSince, logsCounting } from '../../support/workloads/lease-holders.ts';

const { leaseGrant, leaseRevoke, leaseTimeToLive } = services.lease.methods;
const installation = installedEtcds().at(-1);

describe('etcdctl against three members of each', needsEtcd, () => {
  const twins: Twin[] = [];
  const ids: string[][] = [[], []];
  beforeAll(async () => {
    twins.push(await kvdTwin(installation!.etcdctl));
    twins.push(await etcdTwin(installation!.etcdctl, installation!));
  });
  afterAll(async () => {
    for (const twin of twins) await twin.close();
  });

  const lines: readonly string[] = [
    'lease list',
    'lease list -w json',
    'lease grant 600',
    'lease list',
    'put b 1 --lease $0',
    'put a 1 --lease $0',
    'put c 1 --lease $0 -w json',
    'get a -w json',
    'lease timetolive $0 --keys -w json',
    'lease timetolive $0',
    'put c 2',
    'lease timetolive $0 --keys',
    'put a 2 --ignore-lease',
    'lease timetolive $0 --keys',
    'lease grant 1',
    'lease grant 0',
    'lease grant 9000000001',
    'lease grant 9000000000',
    'lease grant x',
    'lease grant',
    'lease keep-alive $0 --once',
    'lease keep-alive $0 --once -w json',
    'lease keep-alive 123456 --once',
    'lease timetolive 123456',
    'lease timetolive 123456 -w json',
    'lease timetolive nonsense',
    'lease revoke 123456',
    'lease revoke',
    'lease revoke $0',
    'get "" --prefix -w json',
    'lease revoke $0',
    'lease timetolive $0',
    'put d 1 --lease $0',
    'lease grant 600 -w json',
  ];

  test.each(lines.map((line, i) => ({ line, i })))('$i $line', async ({ line, i }) => {
    const [ours, theirs] = await Promise.all(twins.map((twin, which) => run(line, i, twin, ids[which]!)));
    expect(ours, twins[0]!.log().slice(-2_000)).toEqual(theirs);
  });

  /**
   * Runs a command in which `$0` is the first granted lease. Ids and remaining TTLs are normalized.
   */
  async function run(line: string, i: number, twin: Twin, granted: string[]): Promise<unknown> {
    const args = line.split(' ').map((word) => (word === '$0' ? granted[0]! : word === '""' ? '' : word));
    const result = await runBytes([installation!.etcdctl, '--endpoints', twin.members[i % 3]!.endpoint, ...args], {
      env: { ...neutralEnvironment(), ETCDCTL_API: '3' },
    });
    const found = /^lease ([0-9a-f]{16}) granted/.exec(result.stdout)?.[1];
    if (found !== undefined) granted.push(found);
    const { code, stdout, stderr } = normalize(result, twin, args);
    return { code, stdout: leveledLeases(stdout, granted), stderr: leveledLeases(stderr, granted) };
  }

  function leveledLeases(text: string, granted: readonly string[]): string {
    let out = text
      .replace(/remaining\([^)]*\)/g, 'remaining(<left>)')
      .replace(/("granted-ttl":600,"ttl":|"ttl":)5\d\d/g, '$1<left>');
    for (const [n, id] of granted.entries()) {
      out = out.replaceAll(id, `<lease ${n}>`).replaceAll(BigInt(`0x${id}`).toString(), `<lease ${n}>`);
    }
    // etcd lists keys in the order of a Go map; ours are sorted.
    return out
      .replace(/"ID":\d+/g, '"ID":<lease>')
      .replace(
        /attached keys\(\[([^\]]*)\]\)/,
        (_, keys: string) => `attached keys ${keys.split(' ').sort().join(' ')}`,
      )
      .replace(/"keys":\[([^\]]*)\]/, (_, keys: string) => `"keys":${keys.split(',').sort().join()}`);
  }
});

describe('a cluster of three', () => {
  const open: KvdCluster[] = [];
  afterEach(async () => {
    for (const cluster of open.splice(0)) await cluster.close();
  });

  async function grant(client: RawClient, ttl: number, keys: readonly string[]): Promise<bigint> {
    const { id } = await client.call(leaseGrant, LeaseGrantRequest.create({ ttl }));
    for (const key of keys) {
      const put = PutRequest.create({ key: Buffer.from(key), value: Buffer.from('v'), lease: id });
      await client.call(services.kv.methods.put, put);
    }
    return id;
  }

  test('the keys of an expired lease are deleted in one revision, even if the leader is killed', async () => {
    const cluster = await KvdCluster.start(3, logsCounting);
    open.push(cluster);
    const leader = await leaderOf(cluster);
    const other = cluster.members.find((member) => member !== leader)!;
    const client = new RawClient(other.endpoint);
    const ttl = 4;
    const electionMs = 1_000;
    await grant(client, ttl, ['b', 'a']);
    const putAt = performance.now();
    const before = (await client.range({ key: Buffer.from('a') })).header!.revision;
    await leader.kill('SIGKILL');
    const gone = await waitFor('the keys to end', 30_000, async () => {
      const response = await client
        .range({ key: Buffer.from('a'), rangeEnd: Buffer.from('c') }, 2_000)
        .catch(() => undefined);
      return response?.count === 0 ? response : undefined;
    });
    const now = performance.now();
    expect(gone.header!.revision).toBe(before + 1);
    expect(now - putAt).toBeGreaterThan(ttl * 1_000 - 500);
    // Without a checkpoint, the next leader restarts the full TTL.
    const counting = countingSince(cluster.members);
    expect(counting.length).toBeGreaterThan(1);
    expect(now - counting.at(-1)!).toBeLessThan(ttl * 1_000 + electionMs + 2_000);
    client.close();
  });

  test('leases and their keys survive a restart of all members', async () => {
    const cluster = await KvdCluster.start(3);
    open.push(cluster);
    const client = new RawClient(cluster.endpoints[0]!);
    const id = await grant(client, 600, ['x', 'y']);
    await Promise.all(cluster.members.map((member) => member.kill('SIGKILL')));
    for (const member of cluster.members) member.start();
    await cluster.healthy();
    for (const member of cluster.members) {
      const reader = new RawClient(member.endpoint);
      const response = await reader.call(leaseTimeToLive, LeaseTimeToLiveRequest.create({ id, keys: true }));
      expect(response.keys.map(String)).toEqual(['x', 'y']);
      expect(response).toMatchObject({ grantedTTL: 600 });
      expect(response.ttl).toBeGreaterThan(590);
      reader.close();
    }
    client.close();
  });

  test('a renewal through a follower keeps a lease alive, and returns TTL 0 for a missing lease', async () => {
    const cluster = await KvdCluster.start(3);
    open.push(cluster);
    const leader = await leaderOf(cluster);
    const other = cluster.members.find((member) => member !== leader)!;
    const client = new RawClient(other.endpoint);
    const id = await grant(client, 60, ['k']);
    const left = async (): Promise<number> =>
      (await client.call(leaseTimeToLive, LeaseTimeToLiveRequest.create({ id }))).ttl;
    await waitFor('a part of its time to be over', 30_000, async () => ((await left()) < 59 ? true : undefined));
    const renewedMs = performance.now();
    expect(await client.keepAlive(id)).toBe(60);
    expect((await left()) + (performance.now() - renewedMs) / 1_000).toBeGreaterThanOrEqual(59);
    await client.call(leaseRevoke, LeaseRevokeRequest.create({ id }));
    expect(await client.keepAlive(id)).toBe(0);
    client.close();
  });
});
