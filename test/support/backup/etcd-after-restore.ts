/**
 * Restores backups of randomly shaped stores into etcd and stresses the result: rows are deleted
 * until pages merge and the tree shrinks, then the file is defragmented and reopened. etcd crashes
 * along the way if the backup violates a bbolt invariant.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { SeededRandom } from '@quorate/base';
import { Client, op } from 'quorate/client';
import { expect } from 'vitest';
import { runCommand } from '../cli/kvctl.ts';
import { type EtcdInstallation, EtcdProcess } from '../servers/etcd-process.ts';
import { kvctl } from './backup-scenario.ts';

/** Number of children of a full branch page in the key bucket, whose keys are 17 bytes long. */
const childrenMax = 123;
/** A value of at least this size occupies its own page. */
const pageOwnedBytes = 2_100;
/** Three names of this length fill a page, so 100 names produce a five-level tree. */
const nameBytesMax = 1_024;
const rolesMax = 120;
const opsPerTxn = 100;
const longTimeout = { timeoutMs: 60_000 };
/** A single member is its own quorum, so short timeouts are safe. */
const quick = ['--heartbeat-interval', '1', '--election-timeout', '10'];

/** The client-visible contents of a store. */
interface Content {
  readonly revision: number;
  /** Hash of all keys and their history. */
  readonly hash: number;
  readonly roles: readonly string[];
}

async function contentOf(client: Client): Promise<Content> {
  const { header, hash } = await client.maintenance.hashKv(undefined, 0, longTimeout);
  const { roles } = await client.auth.roleList(longTimeout);
  return { revision: header!.revision, hash, roles };
}

const keyAt = (i: number): string => `k${String(i).padStart(4, '0')}`;

/** Replaces all keys and roles with new random ones. */
async function fillAnew(client: Client, random: SeededRandom): Promise<void> {
  const { header } = await client.kv.delete('', { prefix: true }, longTimeout);
  await client.kv.compact(header!.revision, { physical: true }, longTimeout);
  // Half of the trees end just after a full branch page. There is always at least one key, because
  // old etcd versions hash compaction leftovers in an empty store.
  const count = 1 + childrenMax * random.below(4) + random.below(random.below(2) === 0 ? 3 : childrenMax);
  const hasOnePageEach = random.below(3) > 0;
  const valueBytes = (): number =>
    hasOnePageEach ? pageOwnedBytes + random.below(1_500) : random.below(2 * pageOwnedBytes);
  const puts = Array.from({ length: count }, (_, i) => op.put(keyAt(i), Buffer.alloc(valueBytes(), i)));
  while (puts.length > 0) await client.kv.txn({ success: puts.splice(0, opsPerTxn) }, longTimeout);
  const { roles } = await client.auth.roleList(longTimeout);
  await Promise.all(roles.map((role) => client.auth.roleDelete(role, longTimeout)));
  const nameBytes = 10 + random.below(nameBytesMax - 9);
  const names = Array.from({ length: random.below(rolesMax) }, (_, i) => `${i} `.padEnd(nameBytes, 'r'));
  await Promise.all(names.map((name) => client.auth.roleAdd(name, longTimeout)));
}

/** Deletes and compacts keys, and deletes roles, until few are left. */
async function wearDown(client: Client, random: SeededRandom): Promise<void> {
  for (let round = 0; round < 4; round++) {
    const { kvs } = await client.kv.get('', { prefix: true, keysOnly: true }, longTimeout);
    const from = random.below(3) === 0 ? random.below(kvs.length + 1) : 0;
    const end = from + random.below(kvs.length - from + 1);
    const keys = kvs.slice(from, end).map(({ key }) => key);
    if (keys.length > 0) await client.kv.delete(keys[0]!, { end: `${keys.at(-1)}\0` }, longTimeout);
    const { header } = await client.kv.put('last', Buffer.alloc(random.below(pageOwnedBytes)), {}, longTimeout);
    await client.kv.compact(header!.revision, { physical: true }, longTimeout);
    const { roles } = await client.auth.roleList(longTimeout);
    const gone = roles.filter(() => random.below(2) === 0);
    await Promise.all(gone.map((role) => client.auth.roleDelete(role, longTimeout)));
  }
}

/** Restores a backup and starts etcd from it. */
export function restoredEtcd(
  file: string,
  installation: EtcdInstallation,
  flags: readonly string[] = [],
): Promise<EtcdProcess> {
  const utility = join(dirname(installation.etcdctl), 'etcdutl');
  return EtcdProcess.start({
    installation,
    flags,
    prepare: async ({ dataDir, peerUrl }) => {
      const place = ['--name', 'oracle', '--initial-cluster', `oracle=${peerUrl}`];
      const args = [
        'snapshot',
        'restore',
        file,
        '--data-dir',
        dataDir,
        ...place,
        '--initial-advertise-peer-urls',
        peerUrl,
      ];
      const program = existsSync(utility) ? utility : installation.etcdctl;
      const { code, stderr } = await runCommand(program, args, { env: { ETCDCTL_API: '3' }, limitMs: 120_000 });
      expect({ code, stderr: code === 0 ? '' : stderr }).toEqual({ code: 0, stderr: '' });
    },
  });
}

/**
 * Fills the store with random data, saves it to `file` and restores it into etcd. etcd must start
 * with identical contents and lose nothing through deletes, defragmentation and a restart.
 */
export async function tryBackup(
  client: Client,
  file: string,
  installation: EtcdInstallation,
  random: SeededRandom,
): Promise<void> {
  await fillAnew(client, random);
  await kvctl(['snapshot', 'save', file], client.endpoints[0]!);
  const etcd = await restoredEtcd(file, installation, quick);
  const itsClient = new Client({ endpoints: [etcd.endpoint] });
  try {
    expect(await contentOf(itsClient)).toEqual(await contentOf(client));
    await wearDown(itsClient, random);
    const worn = await contentOf(itsClient);
    await itsClient.maintenance.defragment(undefined, longTimeout);
    expect(await contentOf(itsClient)).toEqual(worn);
    await etcd.kill();
    await etcd.up();
    expect(await contentOf(itsClient)).toEqual(worn);
  } catch (cause) {
    throw new Error(`etcd ${installation.version} after a restore: ${etcd.logTail()}`, { cause });
  } finally {
    itsClient.close();
    etcd.stop();
  }
}
