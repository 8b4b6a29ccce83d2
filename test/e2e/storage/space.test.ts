/** Tests defragmentation, under load and compared with etcd, and automatic compaction. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { runCommand, runKvctl, runKvctlHere } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';
import { Ledger } from '../../support/workloads/ledger.ts';
import { load } from '../../support/workloads/load.ts';

const open: { close(): unknown }[] = [];
afterEach(async () => {
  for (const resource of open.splice(0).reverse()) await resource.close();
});

async function started(size: number, flags: readonly string[] = []): Promise<[KvdCluster, RawClient]> {
  const cluster = await KvdCluster.start(size, flags);
  open.push(cluster);
  const client = new RawClient(cluster.endpoints[0]!);
  open.push(client);
  return [cluster, client];
}

/** Writes about 6 MB of versions of a few keys, of which compaction leaves one each. */
async function fragment(client: RawClient): Promise<void> {
  let last = 0;
  // Writes in batches, because a call's timeout starts when it is made, not when it is sent.
  for (let i = 0; i < 1_500; i += 50) {
    const puts = Array.from({ length: 50 }, (_, n) => client.put(`old/${n % 20}`, Buffer.alloc(4_000, i + n)));
    const revisions = (await Promise.all(puts)).map(({ header }) => header!.revision);
    last = Math.max(last, ...revisions);
  }
  await client.compact(last);
  await waitFor('the rows to go', 30_000, async () => {
    const { dbSize, dbSizeInUse } = await client.status();
    return dbSizeInUse < dbSize / 3 ? true : undefined;
  });
}

describe('defragmentation', () => {
  test('shrinks the file under writes, loses nothing, and survives a restart', async () => {
    const [cluster, client] = await started(1);
    const member = cluster.members[0]!;
    await fragment(client);
    const before = await client.status();
    const ledger = new Ledger(300);
    let ended = false;
    const callsMax = Number.POSITIVE_INFINITY;
    const writing = load({ client, ledger, name: 'load', callsMax, maintains: false, until: () => ended });
    const { code, stdout, stderr } = await runKvctlHere({ args: ['defrag'] }, member.endpoint);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout).toMatch(/^Finished defragmenting etcd member\[127\.0\.0\.1:\d+\]\. took \S+\n$/);
    ended = true;
    await writing;
    const after = await client.status();
    expect(after.dbSize).toBeLessThan(before.dbSize / 2);
    expect(after.dbSizeInUse).toBeLessThanOrEqual(after.dbSize);
    expect(statSync(join(member.options.directory, 'db')).size).toBeLessThan(before.dbSize / 2);
    expect(await metric(member, 'etcd_mvcc_db_total_size_in_bytes')).toBeLessThan(before.dbSize / 2);
    expect(await metric(member, 'etcd_disk_backend_defrag_duration_seconds_count')).toBe(1);
    expect(await metric(member, 'etcd_disk_defrag_inflight')).toBe(0);
    await member.kill('SIGKILL');
    member.start();
    await member.healthy();
    await client.ready();
    const { kvs } = await client.range({ key: Buffer.from('load'), rangeEnd: Buffer.from('loae') });
    expect(ledger.problems(kvs)).toEqual([]);
    await member.kill('SIGTERM');
    const offline = await runKvctl(['defrag', '--data-dir', member.options.directory]);
    expect({ code: offline.code, stderr: offline.stderr }).toEqual({ code: 0, stderr: '' });
    expect(offline.stdout).toMatch(
      /^Finished defragmenting directory\[.*\]\. \d+ bytes before, \d+ after\. took \S+\n$/,
    );
    member.start();
    await member.healthy();
    await client.ready();
    expect((await client.range({ key: Buffer.from('load'), rangeEnd: Buffer.from('loae') })).kvs).toEqual(kvs);
  });

  test('kvctl defrag --cluster defragments every member', async () => {
    const [cluster] = await started(3);
    const { code, stdout } = await runKvctlHere({ args: ['defrag', '--cluster'] }, cluster.endpoints[0]!);
    const named = [...stdout.matchAll(/^Finished defragmenting etcd member\[http:\/\/(\S+)\]\. took \S+$/gm)];
    expect([code, named.map(([, endpoint]) => endpoint).sort()]).toEqual([0, [...cluster.endpoints].sort()]);
  });
});

describe('defragmentation by etcdctl', needsEtcd, () => {
  test.each(etcdsToCompare())('etcdctl $version prints the same for kvd and etcd', async (installation) => {
    const [cluster] = await started(1);
    const etcd = await EtcdProcess.start({ installation });
    open.push({ close: () => etcd.stop() });
    const nobody = '127.0.0.1:1';
    const said = async (endpoint: string, words: readonly string[]) => {
      const args = ['defrag', '--endpoints', endpoint, '--command-timeout', '2s', ...words];
      const { code, stdout, stderr } = await runCommand(installation.etcdctl, args, { env: { ETCDCTL_API: '3' } });
      const normalize = (text: string): string =>
        text
          .replaceAll(/\{"level".*\n/g, '')
          .replaceAll(endpoint.split(',')[0]!, 'MEMBER')
          .replaceAll(/took [\d.]+(ns|µs|ms|s)/g, 'took TIME');
      return { code, stdout: normalize(stdout), stderr: normalize(stderr) };
    };
    const ours = cluster.endpoints[0]!;
    for (const words of [[], ['--cluster']]) expect(await said(ours, words)).toEqual(await said(etcd.endpoint, words));
    const half = await said(`${ours},${nobody}`, []);
    expect(half).toEqual(await said(`${etcd.endpoint},${nobody}`, []));
    expect(half.code).toBe(1);
  });
});

describe('automatic compaction', () => {
  test('removes history older than the retention on every member, across leader changes', async () => {
    const [cluster, client] = await started(3, ['--auto-compaction-retention', '1s']);
    await compactedBeyond(cluster.members, 0, client);
    const { leader } = await client.status();
    const leading = await leaderAmong(cluster.members, leader);
    await leading.kill('SIGKILL');
    const rest = cluster.members.filter((member) => member !== leading);
    const other = new RawClient(rest[0]!.endpoint);
    open.push(other);
    const { revision } = (await other.range({ key: Buffer.from('n'), serializable: true })).header!;
    await compactedBeyond(rest, revision, other);
    await expect(other.range({ key: Buffer.from('n'), revision: 2 })).rejects.toMatchObject({
      code: 11,
      details: 'etcdserver: mvcc: required revision has been compacted',
    });
  });
});

/** Writes until every member has compacted beyond `revision`. */
async function compactedBeyond(members: readonly KvdProcess[], revision: number, client: RawClient): Promise<void> {
  await waitFor(`compaction beyond ${revision}`, 60_000, async () => {
    await client.put('n', 'v').catch(() => undefined);
    const all = await Promise.all(members.map((member) => metric(member, 'etcd_debugging_mvcc_compact_revision')));
    return all.every((compacted) => compacted > revision) ? true : undefined;
  });
}

async function leaderAmong(members: readonly KvdProcess[], id: bigint): Promise<KvdProcess> {
  for (const member of members) {
    const client = new RawClient(member.endpoint);
    const { header } = await client.status();
    client.close();
    if (header?.memberId === id) return member;
  }
  throw new Error('nobody leads');
}

/** The value of a metric without labels. */
async function metric(member: KvdProcess, name: string): Promise<number> {
  const text = await (await fetch(`http://${member.endpoint}/metrics`)).text();
  return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(text)?.[1]);
}
