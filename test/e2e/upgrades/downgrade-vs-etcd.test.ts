/**
 * Compares `kvctl downgrade` on three kvd members and on etcd. They start at different versions, so
 * versions in the output are compared relative to the current one.
 */
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type CommandResult, runKvctlHere } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { EtcdProcess, installedEtcds } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

const newest = installedEtcds().findLast(({ minor }) => minor !== '3.4');

let cluster: KvdCluster;
beforeAll(async () => {
  cluster = await KvdCluster.start(3);
});
afterAll(() => cluster.close());

function kvctl(endpoint: string, line: string): Promise<CommandResult> {
  return runKvctlHere({ args: line.split(' ') }, endpoint);
}

async function get(path: string, member = 0): Promise<string> {
  const response = await fetch(`http://${cluster.endpoints[member]}${path}`, { signal: AbortSignal.timeout(10_000) });
  return response.text();
}

/** Waits until every member reports this cluster version everywhere. */
async function isVersion(version: string): Promise<void> {
  for (const i of cluster.members.keys()) {
    await waitFor(`version ${version}`, 30_000, async () =>
      (await get('/version', i)).includes(`"etcdcluster":"${version}","storage":"${version}"`) ? true : undefined,
    );
    const series = `etcd_cluster_version{cluster_version="${version.replace(/\.0$/, '')}"} 1`;
    await waitFor(series, 30_000, async () => ((await get('/metrics', i)).includes(series) ? true : undefined));
  }
}

describe('a downgrade', () => {
  test('lowers the cluster version on every member, survives restarts, and can be canceled', async () => {
    const [endpoint = ''] = cluster.endpoints;
    await isVersion('3.7.0');
    expect(await kvctl(endpoint, 'downgrade validate 3.6')).toEqual({
      code: 0,
      stdout: 'Downgrade validate success, cluster version 3.7\n',
      stderr: '',
    });
    expect((await kvctl(endpoint, 'downgrade enable 3.6.0')).stdout).toBe(
      'Downgrade enable success, cluster version 3.7\n',
    );
    await isVersion('3.6.0');
    for (const member of cluster.members) {
      await member.kill('SIGKILL');
      member.start();
    }
    await cluster.healthy(60_000);
    await isVersion('3.6.0');
    for (const one of cluster.endpoints) {
      const client = new RawClient(one);
      const { storageVersion, downgradeInfo, version } = await client.status();
      expect({ storageVersion, downgradeInfo }).toEqual({
        storageVersion: '3.6.0',
        downgradeInfo: { enabled: true, targetVersion: '3.6.0' },
      });
      expect(version).toMatch(/^3\.7\./);
      client.close();
    }
    expect((await kvctl(endpoint, 'downgrade cancel')).stdout).toBe('Downgrade cancel success, cluster version 3.6\n');
    await isVersion('3.7.0');
    // Matches etcd 3.6 and later; 3.5 reports that no downgrade is in progress.
    expect((await kvctl(endpoint, 'downgrade cancel')).stdout).toBe('Downgrade cancel success, cluster version 3.7\n');
  });
});

/**
 * `V-1` is one minor version below the cluster's. etcd 3.5 performs a downgrade but never responds
 * to the request.
 */
const lines = [
  'downgrade validate',
  'downgrade validate V-1 V-1',
  'downgrade validate V-1',
  'downgrade validate V-1.7',
  'downgrade validate V-1.0-rc.1+x',
  'downgrade validate V-0',
  'downgrade validate V-2',
  'downgrade validate 3',
  'downgrade validate x',
  'downgrade validate V-1.0.0',
  'downgrade validate V-1 -w json',
  'downgrade validate V-1 -w fields',
  'downgrade enable V-2',
];

describe('the same commands against etcd', needs('etcd 3.5', newest !== undefined), () => {
  let etcd: EtcdProcess;
  beforeAll(async () => {
    etcd = await EtcdProcess.start({ installation: newest! });
  });
  afterAll(() => etcd.stop());

  // The commands run in order, and each depends on the earlier ones.
  test.each(lines.map((line, i) => ({ line, i })))('$i $line', async ({ line }) => {
    const theirs = printed(etcd.endpoint, line, Number(newest!.minor.split('.')[1]));
    expect(await printed(cluster.endpoints[0]!, line, 7)).toEqual(await theirs);
  });
});

/** Replaces versions with relative names, and removes cluster ids. */
async function printed(endpoint: string, line: string, minor: number): Promise<CommandResult> {
  const words = line.replace(/V-(\d)/g, (_, below: string) => `3.${minor - Number(below)}`);
  const { code, stdout, stderr } = await kvctl(endpoint, words);
  const level = (text: string): string =>
    text
      .replaceAll(endpoint, '<endpoint>')
      .replace(/"(cluster_id|member_id|revision|raft_term)":\d+/g, '"$1":0')
      .replace(/"(ClusterID|MemberID|Revision|RaftTerm)" : \d+/g, '"$1" : 0')
      // 3.6 omits the patch version.
      .replace(/3\.(\d+)(?:\.0)?\b/g, (_, found: string) => `V-${minor - Number(found)}`)
      .replace(/"ts":"[^"]*"|\d{4}-\d\d-\d\dT\S+/g, '<time>');
  return { code, stdout: level(stdout), stderr: level(stderr) };
}
