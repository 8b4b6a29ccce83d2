/** `kvctl backup` with real kvd and etcd processes. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { History, kvctl, putLeased, restoreCluster, Writers } from '../../support/backup/backup-scenario.ts';
import { restoredEtcd } from '../../support/backup/etcd-after-restore.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { calm, KvdCluster, kvctlProgram, waitFor } from '../../support/servers/kvd-process.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvd-continuous-'));
const open: (() => unknown)[] = [() => rmSync(directory, { recursive: true })];
afterAll(async () => {
  for (const close of open.splice(0).reverse()) await close();
});

function clientOf(endpoint: string): RawClient {
  const client = new RawClient(endpoint);
  open.push(() => client.close());
  return client;
}

/** `output` returns its standard output and standard error so far. */
function startBackup(path: string, endpoints: readonly string[]): { child: ChildProcess; output: () => string } {
  const args = [kvctlProgram, '--endpoints', endpoints.join(','), 'backup', 'run', path];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  open.push(() => child.kill('SIGKILL'));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (text) => {
      output += text;
    });
  }
  return { child, output: () => output };
}

function waitForOutput(output: () => string, text: string): Promise<true> {
  return waitFor(text, 60_000, async () => (output().includes(text) ? true : undefined));
}

async function startMember(): Promise<{ cluster: KvdCluster; endpoint: string }> {
  const cluster = await KvdCluster.start(1);
  open.push(() => cluster.close());
  return { cluster, endpoint: cluster.endpoints[0]! };
}

test('restores a lost cluster with at most one second of writes missing', async () => {
  const backup = join(directory, 'kvd');
  const cluster = await KvdCluster.start(3, calm);
  open.push(() => cluster.close());
  const history = new History();
  const clients = cluster.endpoints.slice(0, 2).map(clientOf);
  const { child, output } = startBackup(backup, cluster.endpoints.toReversed());
  await waitForOutput(output, 'Full backup');
  const lease = /lease (\w+) granted/.exec(await kvctl(['lease', 'grant', '3600'], cluster.endpoints[0]))![1]!;
  await putLeased(clients[0]!, history, 'leased', BigInt(`0x${lease}`));
  await kvctl(['user', 'add', 'alice:secret'], cluster.endpoints[0]);
  await waitForOutput(output, 'Users and roles recorded');
  const load = new Writers(clients, history, 'w');
  const busyFor = async (ms: number): Promise<void> => {
    const startedMs = Date.now();
    await waitFor('time with writes', 60_000, async () => (Date.now() - startedMs >= ms ? true : undefined));
  };
  await busyFor(500);
  // The recorder is watching this member.
  await cluster.members[2]!.kill('SIGKILL');
  await busyFor(500);
  const { lastRevision } = history;
  await busyFor(1_000);
  await load.stop();
  await Promise.all(cluster.members.map((member) => member.kill('SIGKILL')));
  child.kill('SIGTERM');
  await once(child, 'close');
  const revision = Number(/^Backed up to revision (\d+)$/m.exec(output())?.[1]);
  expect(child.exitCode).toBe(0);
  expect(revision).toBeGreaterThanOrEqual(lastRevision);

  const restored = await KvdCluster.create(3);
  open.push(() => restored.close());
  const state = ['--rev', String(lastRevision), '--bump-time', new Date().toISOString()];
  for (const { options } of restored.members) {
    const { name, directory: dataDir, peerPort, initialCluster } = options;
    const place = ['--data-dir', dataDir, '--name', name, '--initial-cluster', initialCluster];
    const urls = ['--initial-advertise-peer-urls', `http://127.0.0.1:${peerPort}`];
    await kvctl(['backup', 'restore', backup, ...state, ...place, ...urls]);
  }
  for (const member of restored.members) member.start();
  await restored.healthy();
  const expected = history.replay(lastRevision);
  for (const endpoint of restored.endpoints) {
    expect(await clientOf(endpoint).everything()).toEqual(expected);
    expect(await kvctl(['lease', 'timetolive', lease], endpoint)).toContain('granted with TTL(3600s)');
    expect(await kvctl(['user', 'list'], endpoint)).toBe('alice\n');
  }
});

test('restoring a state from before a recovery by 0.18.0 continues above the revisions of that recovery', async () => {
  const backup = join(directory, 'long-revisions');
  const file = join(directory, 'short-revisions.db');
  const { cluster, endpoint } = await startMember();
  await kvctl(['put', 'config', 'good'], endpoint);
  await kvctl(['backup', 'run', backup, '--once'], endpoint);
  await kvctl(['backup', 'export', backup, file]);
  await cluster.members[0]!.kill('SIGKILL');
  rmSync(cluster.members[0]!.options.directory, { recursive: true });
  const bump = (Date.now() - Date.UTC(2026, 0)) * 4_000;
  await restoreCluster(file, cluster, ['--bump-revision', String(bump), '--mark-compacted']);
  await kvctl(['backup', 'run', backup, '--once'], endpoint);

  const output = await kvctl(['backup', 'restore', backup, '--series', '1', '--data-dir', `${backup}.restored`]);
  expect(Number(/, at revision (\d+)\n/.exec(output)![1])).toBeGreaterThan(bump + 2);
});

test('a paused recorder starts a new series if the cluster was restored and has passed its revision', async () => {
  const backup = join(directory, 'restored');
  const file = join(directory, 'before-mistake.db');
  const { cluster, endpoint } = await startMember();
  await kvctl(['put', 'config', 'good'], endpoint);
  const { child, output } = startBackup(backup, [endpoint]);
  await waitForOutput(output, 'Full backup at revision 2');
  await kvctl(['del', 'config'], endpoint);
  await kvctl(['put', 'other', '1'], endpoint);
  await waitForOutput(
    () =>
      readdirSync(backup)
        .filter((name) => name.endsWith('.changes'))
        .map((name) => readFileSync(join(backup, name), 'latin1'))
        .join(),
    'other',
  );
  child.kill('SIGSTOP');
  await cluster.members[0]!.kill('SIGKILL');
  rmSync(cluster.members[0]!.options.directory, { recursive: true });
  expect(await kvctl(['backup', 'export', backup, file, '--rev', '2'])).toMatch(
    /\nState: series 1, revision 2, as of \S+Z, 1 key\n$/,
  );
  await restoreCluster(file, cluster, ['--bump-revision', '0']);
  // Revision 4 is the same change in both histories.
  for (const key of ['a', 'other', 'b']) await kvctl(['put', key, '1'], endpoint);
  child.kill('SIGCONT');
  await waitForOutput(output, 'Full backup at revision 5');
  child.kill('SIGTERM');
  await once(child, 'close');
  expect(await kvctl(['backup', 'verify', backup, '--running'], endpoint)).toContain('same at revision 5; keys: 4');
  expect(await kvctl(['backup', 'changes', backup])).toMatch(/^3 \S+ DELETE config \(series 1\)\n/);
  const exportRevision3 = ['backup', 'export', backup, `${file}.3`, '--rev', '3'];
  await expect(kvctl(exportRevision3)).rejects.toThrow('choose with --series 1 or --series 2');
  expect(await kvctl([...exportRevision3, '--series', '1'])).toMatch(/State: series 1, revision 3, .* 0 keys/);
});

test('the recorder exits when its directory is replaced, and leaves the new one alone', async () => {
  const backup = join(directory, 'replaced');
  const { endpoint } = await startMember();
  const { child, output } = startBackup(backup, [endpoint]);
  const closed = once(child, 'close');
  await waitForOutput(output, 'Full backup');
  renameSync(backup, `${backup}.moved`);
  mkdirSync(backup);
  await kvctl(['put', 'k', '1'], endpoint);
  await closed;
  expect(output()).toContain('the directory was moved, replaced or mounted over while in use');
  expect([child.exitCode, readdirSync(backup)]).toEqual([1, []]);
});

describe('an etcd', needsEtcd, () => {
  test.each(etcdsToCompare())('$version is backed up, and restored to any revision', async (installation) => {
    const etcd = await EtcdProcess.start({ installation });
    open.push(() => etcd.stop());
    const client = clientOf(etcd.endpoint);
    const backup = join(directory, installation.version);
    const run = (...args: string[]): Promise<string> => kvctl(['backup', ...args], etcd.endpoint);
    for (let i = 0; i < 5; i++) await client.put(`k${i}`, 'before');
    await run('run', backup, '--once');
    const lease = /lease (\w+) granted/.exec(await kvctl(['lease', 'grant', '3600'], etcd.endpoint))![1]!;
    await kvctl(['user', 'add', 'alice:secret'], etcd.endpoint);
    await run('run', backup, '--once');
    await client.putAll([
      ['k1', 'changed'],
      ['new', 'x'.repeat(5_000)],
    ]);
    await client.delete('k2');
    const { header } = await client.put('k3', 'last');
    const { revision } = header!;
    const expected = await client.everything();
    await client.delete('k3');
    await kvctl(['put', 'k4', 'after', '--lease', lease], etcd.endpoint);
    await run('run', backup, '--once');
    expect(await run('verify', backup, '--running')).toContain(
      'the running cluster is the same at revision 11; keys: 4\nthe running cluster has the same TTLs; leases: 1\n',
    );
    const restore = ['restore-keys', backup, '--prefix', 'k', '--rev', String(revision)];
    expect(await run(...restore)).toContain('Nothing was written: add --yes for that\n');
    expect(await run(...restore, '--yes')).toBe(
      `same value as at revision ${revision}: 2\ndeleted since, restored: 1 ("k3")\nwritten since, left alone: 1 ("k4")\n`,
    );
    const file = join(directory, `${installation.version}.db`);
    await run('export', backup, file, '--rev', String(revision));
    expect(await run('export', backup, '-', '--rev', String(revision))).toBe(readFileSync(file, 'latin1'));
    const restored = await restoredEtcd(file, installation);
    open.push(() => restored.stop());
    expect(await clientOf(restored.endpoint).everything()).toEqual(expected);
    // etcd 3.4 does not report changes of users.
    const users = installation.version.startsWith('3.4') ? '' : 'alice\n';
    expect(await kvctl(['user', 'list'], restored.endpoint)).toBe(users);
  });
});
