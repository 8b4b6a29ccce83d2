/**
 * Saves, verifies and restores 1 GB snapshots of kvd and etcd with the tools of both. Our programs'
 * memory must not grow with the snapshot.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { needs, scaled } from '@quorate/base/testing';
import { Client, op } from 'quorate/client';
import { afterEach, expect, test } from 'vitest';
import { restoredEtcd } from '../support/backup/etcd-after-restore.ts';
import { type EtcdInstallation, installedEtcds } from '../support/servers/etcd-process.ts';
import { KvdCluster, kvctlProgram } from '../support/servers/kvd-process.ts';

const totalMb = scaled(1_000);
const valueBytes = 4_000;
const keysPerTxn = 100;
/** Memory limit of our programs, regardless of the snapshot's size. */
const heapBytesMax = 250e6;
/** Additional memory that a member may use while it sends a snapshot. */
const sendingBytesMax = 100e6;
const quota = ['--quota-backend-bytes', String(8 * 1024 ** 3)];
const utilityOf = ({ etcd }: EtcdInstallation): string => join(dirname(etcd), 'etcdutl');
const installation = installedEtcds().find((one) => existsSync(utilityOf(one)));

const open: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of open.splice(0).reverse()) await close();
});

/** Returns the anonymous memory of a process, or 0 if it has exited. */
function memoryOf(pid: number): number {
  const path = `/proc/${pid}/status`;
  const status = existsSync(path) ? readFileSync(path, 'utf8') : '';
  return Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1] ?? 0) * 1024;
}

/** Tracks the peak anonymous memory until the process exits or `stop` is called. */
function watchMemory(pid: number): { readonly stop: () => number } {
  let peakBytes = 0;
  const look = (): void => {
    peakBytes = Math.max(peakBytes, memoryOf(pid));
  };
  const timer = setInterval(look, 50);
  return {
    stop: () => {
      clearInterval(timer);
      return peakBytes;
    },
  };
}

/** Returns a program's output, and logs its memory and run time. */
async function run(name: string, program: string, args: readonly string[]): Promise<string> {
  const startMs = performance.now();
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const memory = watchMemory(child.pid!);
  let printed = '';
  child.stdout.on('data', (chunk: Buffer) => {
    printed += String(chunk);
  });
  const [code] = await once(child, 'close');
  const heapBytes = memory.stop();
  console.log(`${name}: ${Math.round(heapBytes / 1e6)} MB, ${Math.round(performance.now() - startMs)} ms`);
  expect(code, name).toBe(0);
  if (program === process.execPath) expect(heapBytes, name).toBeLessThan(heapBytesMax);
  return printed;
}

const kvctl = (name: string, ...args: string[]): Promise<string> =>
  run(`kvctl ${name}`, process.execPath, [kvctlProgram, ...args]);

async function fill(endpoint: string): Promise<void> {
  const client = new Client({ endpoints: [endpoint], timeoutMs: 60_000 });
  const value = Buffer.alloc(valueBytes, 'v');
  const count = (totalMb * 1e6) / valueBytes;
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < count) {
      const success = Array.from({ length: keysPerTxn }, () => op.put(`key/${next++}`, value));
      await client.kv.txn({ success }, { retry: 'always' });
    }
  };
  try {
    await Promise.all(Array.from({ length: 8 }, write));
  } finally {
    client.close();
  }
}

/** Returns the hash and the number of all keys. */
async function contentOf(endpoint: string): Promise<readonly number[]> {
  const client = new Client({ endpoints: [endpoint], timeoutMs: 120_000 });
  try {
    const { count } = await client.kv.get('', { prefix: true, countOnly: true });
    return [(await client.maintenance.hashKv(endpoint, 0)).hash, count];
  } finally {
    client.close();
  }
}

test(`${totalMb} MB go from kvd to etcd and back`, needs('etcdutl', installation !== undefined), async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kvd-large-backup-'));
  open.push(() => rmSync(directory, { recursive: true, force: true }));
  const [ofKvd, ofEtcd] = ['kvd', 'etcd'].map((name) => join(directory, `${name}.db`)) as [string, string];
  const utility = utilityOf(installation!);
  const first = await KvdCluster.start(1, quota);
  open.push(() => first.close());
  await fill(first.endpoints[0]!);
  const content = await contentOf(first.endpoints[0]!);

  const member = first.members[0]!.pid!;
  const before = memoryOf(member);
  const memory = watchMemory(member);
  await kvctl('snapshot save from kvd', '--endpoints', first.endpoints[0]!, 'snapshot', 'save', ofKvd);
  const peak = memory.stop();
  console.log(`kvd: ${Math.round(before / 1e6)} MB before, ${Math.round(peak / 1e6)} MB during the backup`);
  expect(peak - before).toBeLessThan(sendingBytesMax);
  await first.close();
  const statusOf = async (file: string): Promise<readonly object[]> => {
    const args = ['snapshot', 'status', file, '-w', 'json'];
    return [await kvctl('snapshot status', ...args), await run('etcdutl snapshot status', utility, args)].map(
      (text) => ({ ...JSON.parse(text), totalKey: undefined, version: undefined }),
    );
  };
  const [ours, theirs] = await statusOf(ofKvd);
  expect(ours).toEqual(theirs);

  const etcd = await restoredEtcd(ofKvd, installation!, quota);
  open.push(() => etcd.stop());
  expect(await contentOf(etcd.endpoint)).toEqual(content);
  const save = (file: string): string[] => ['--endpoints', etcd.endpoint, 'snapshot', 'save', file];
  const copy = `${ofEtcd}.copy`;
  await kvctl('snapshot save from etcd', ...save(copy));
  rmSync(copy);
  await run('etcdctl snapshot save from etcd', installation!.etcdctl, save(ofEtcd));
  etcd.stop();
  const [again, oracle] = await statusOf(ofEtcd);
  expect(again).toEqual(oracle);

  const second = await KvdCluster.create(1, quota);
  open.push(() => second.close());
  const { directory: to, name, initialCluster, peerPort } = second.members[0]!.options;
  const place = ['--name', name, '--initial-cluster', initialCluster];
  const flags = ['--data-dir', to, ...place, '--initial-advertise-peer-urls', `http://127.0.0.1:${peerPort}`];
  await kvctl('snapshot restore', 'snapshot', 'restore', ofEtcd, ...flags, '--bump-revision', '0');
  second.members[0]!.start();
  await second.healthy(120_000);
  expect(await contentOf(second.endpoints[0]!)).toEqual(content);
});
