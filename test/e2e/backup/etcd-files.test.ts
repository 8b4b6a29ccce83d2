/**
 * Moves data between etcd and kvd as files: imports a killed etcd, restores kvd's snapshot with
 * etcd's tools, and compares every key at every retained revision.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { kvctl } from '../../support/backup/backup-scenario.ts';
import { restoredEtcd } from '../../support/backup/etcd-after-restore.ts';
import { runCommand, runKvctlHere } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { freePorts } from '../../support/ports.ts';
import { type EtcdInstallation, EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvd-etcd-files-'));
const open: (() => unknown)[] = [() => rmSync(directory, { recursive: true })];

afterAll(async () => {
  for (const close of open.splice(0).reverse()) await close();
});

function clientOf(endpoint: string): RawClient {
  const client = new RawClient(endpoint);
  open.push(() => client.close());
  return client;
}

/** Runs etcd's CLI. Snapshot commands use etcdutl if it exists. */
async function etcdctl({ etcdctl: program }: EtcdInstallation, line: string, endpoint = ''): Promise<string> {
  const utility = join(dirname(program), 'etcdutl');
  const isOffline = endpoint === '' && existsSync(utility);
  const args = [...(endpoint === '' ? [] : ['--endpoints', endpoint]), ...line.split(' ')];
  const { code, stdout, stderr } = await runCommand(isOffline ? utility : program, args, { env: { ETCDCTL_API: '3' } });
  expect({ line, code, stderr: code === 0 ? '' : stderr }).toEqual({ line, code: 0, stderr: '' });
  return stdout;
}

/** Reads every key at every retained revision. */
async function historyOf(client: RawClient): Promise<string> {
  const { header, compactRevision } = await client.hashKv();
  const states: string[] = [];
  for (let revision = Math.max(1, compactRevision); revision <= header!.revision; revision++) {
    const kvs = (await client.everything(revision)).map((kv) => Object.values(kv).map(String).join(' '));
    states.push(`${revision}: ${kvs.join(', ')}`);
  }
  expect(states.length).toBeGreaterThan(10);
  return states.join('\n');
}

/** Puts, deletions and transactions. */
async function write(client: RawClient, round: number): Promise<void> {
  for (let i = 0; i < 8; i++) {
    await client.put(`k${i % 3}`, `${round}.${i}`);
    if (i % 4 === 3) await client.delete('k1');
  }
  await client.putAll([
    ['t1', `${round}`],
    ['t2', 'x'.repeat(5_000)],
  ]);
}

/** Reads a lease without its remaining TTL. etcd lists its keys in random order. */
async function leaseOf(endpoint: string, lease: string): Promise<string[]> {
  const text = await kvctl(['lease', 'timetolive', lease, '--keys'], endpoint);
  return text
    .replace(/remaining\(\d+s\)/, '')
    .split(/[ ()[\]]/)
    .sort();
}

describe('the data of a killed etcd', needsEtcd, () => {
  test.each(etcdsToCompare())('$version imports into kvd, and restores back from a snapshot', async (installation) => {
    const etcd = await EtcdProcess.start({ installation });
    open.push(() => etcd.stop());
    const old = clientOf(etcd.endpoint);
    const saved = join(directory, `${installation.version}.db`);
    const run = (line: string): Promise<string> => etcdctl(installation, line, etcd.endpoint);
    const lease = /lease (\w+)/.exec(await run('lease grant 3600'))![1]!;
    await run(`put leased 1 --lease=${lease}`);
    await run('role add r');
    await run('role grant-permission r read k');
    await run('user add u:secret');
    await write(old, 1);
    await run(`snapshot save ${saved}`);
    await write(old, 2);
    await old.compact(8);
    await run('user grant-role u r');
    await run(`put late 1 --lease=${lease}`);
    const history = await historyOf(old);
    const leased = await leaseOf(etcd.endpoint, lease);
    const cluster = await KvdCluster.create(1);
    open.push(() => cluster.close());
    const { directory: to, name, initialCluster } = cluster.members[0]!.options;
    const place = ['--name', name, '--initial-cluster', initialCluster];
    const args = ['import', '--data-dir', etcd.dataDir, '--to', to, ...place];
    expect((await runKvctlHere({ args }, '127.0.0.1:1')).stderr).toMatch(
      /^Error: etcd is running on .*: stop it first\n$/,
    );
    // Its last writes exist only in its WAL.
    await etcd.kill();
    await kvctl(args);
    cluster.members[0]!.start();
    await cluster.healthy();
    const [endpoint] = cluster.endpoints as [string];
    expect(await historyOf(clientOf(endpoint))).toBe(history);
    expect(await leaseOf(endpoint, lease)).toEqual(leased);

    const back = join(directory, `${installation.version}.back.db`);
    await kvctl(['snapshot', 'save', back], endpoint);
    for (const file of [saved, back]) {
      const theirs = JSON.parse(await etcdctl(installation, `snapshot status ${file} -w json`)) as object;
      const ours = JSON.parse(await kvctl(['snapshot', 'status', file, '-w', 'json'])) as object;
      // Before 3.6, the rows of all buckets count as keys.
      expect(ours).toMatchObject({ ...theirs, totalKey: expect.any(Number) });
      const { revision } = theirs as { revision: number };
      const said = await kvctl(['snapshot', 'restore', file, '--data-dir', `${file}.kvd`, '--bump-revision', '0']);
      expect(said).toContain(`at revision ${revision}\n`);
    }
    const restored = await restoredEtcd(back, installation);
    open.push(() => restored.stop());
    expect(await historyOf(clientOf(restored.endpoint))).toBe(history);
    expect(await leaseOf(restored.endpoint, lease)).toEqual(leased);
    expect(await etcdctl(installation, 'user get u --detail', restored.endpoint)).toMatch(/Role r\nKV Read:\n\tk\n/);
  });

  // etcd 3.4's restore leaves the old cluster's members in the store, where etcd ignores them.
  test.each(etcdsToCompare())(
    '$version imports with its current members and a just-changed password',
    async (installation) => {
      const cluster = await EtcdProcess.startCluster(2, installation);
      open.push(() => cluster.map((member) => member.stop()));
      const saved = join(directory, `${installation.version}.two.db`);
      await etcdctl(installation, `snapshot save ${saved}`, cluster[0]!.endpoint);
      const etcd = await restoredEtcd(saved, installation);
      open.push(() => etcd.stop());
      await etcdctl(installation, 'user add app:secret', etcd.endpoint);
      await etcd.kill();
      const to = join(directory, `${installation.version}.one`, 'data');
      await kvctl(['import', '--data-dir', etcd.dataDir, '--to', to]);
      const [clientPort] = (await freePorts(1)) as [number];
      const peerPort = Number(new URL(etcd.peerUrl).port);
      const place = { name: 'oracle', initialCluster: `oracle=${etcd.peerUrl}`, directory: to, clientPort, peerPort };
      const member = new KvdProcess({ ...place, flags: ['--bcrypt-cost', '4'] });
      open.push(() => member.kill('SIGKILL'));
      member.start();
      await member.healthy();
      expect(await kvctl(['member', 'list'], member.endpoint)).toMatch(/^\w+, started, oracle, [^\n]*\n$/);
      for (const line of [
        'user add root:pw',
        'user grant-role root root',
        'auth enable',
        '--user app:secret user get app',
      ]) {
        // Password hashing is slow on a busy host.
        await kvctl(['--command-timeout', '60s', ...line.split(' ')], member.endpoint);
      }
    },
  );

  // Their logs end with different entries.
  test('members that were stopped one by one are imported together from the newest directory', async () => {
    const [installation] = etcdsToCompare();
    const etcds = await EtcdProcess.startCluster(3, installation!);
    open.push(() => etcds.map((member) => member.stop()));
    const [behind, second, third] = etcds as [EtcdProcess, EtcdProcess, EtcdProcess];
    await behind.kill();
    // Waits for a new leader if the stopped member was the leader.
    await waitFor('a write of the others', 30_000, () =>
      etcdctl(installation!, 'put last write', second.endpoint).then(
        () => true,
        () => undefined,
      ),
    );
    await second.kill();
    await third.kill();
    const cluster = await KvdCluster.create(3);
    open.push(() => cluster.close());
    const { initialCluster } = cluster.members[0]!.options;
    const flags = ['--to', cluster.directory, '--initial-cluster', initialCluster];
    const few = await runKvctlHere({ args: ['import', behind.dataDir, ...flags] }, '127.0.0.1:1');
    expect(few.stderr).toMatch(/^Error: need the data directories of at least 2 of the members m1, m2, m3, but got 1/);
    const said = await kvctl(['import', behind.dataDir, second.dataDir, ...flags]);
    expect(said).toContain(`${second.dataDir} has every acknowledged write\n`);
    for (const member of cluster.members) member.start();
    await cluster.healthy();
    for (const endpoint of cluster.endpoints) expect(await kvctl(['get', 'last'], endpoint)).toBe('last\nwrite\n');
  });
});
