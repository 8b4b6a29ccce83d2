/**
 * Runs etcdctl's `snapshot save` against a member under load, and verifies each file's checksum.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterEach, describe, expect, test } from 'vitest';
import { runCommand, runKvctl } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, kvctlProgram } from '../../support/servers/kvd-process.ts';

const saves = 5;
const seeded = 300;

const open: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of open.splice(0).reverse()) await close();
});

describe('etcdctl snapshot save', needsEtcd, () => {
  test.each(etcdsToCompare())('etcdctl $version saves complete snapshots under writes', async ({ etcdctl }) => {
    const directory = await mkdtemp(join(tmpdir(), 'kvd-backup-'));
    open.push(() => rm(directory, { recursive: true }));
    const cluster = await KvdCluster.start(1);
    open.push(() => cluster.close());
    const client = new RawClient(cluster.endpoints[0]!);
    open.push(() => client.close());
    for (let i = 0; i < seeded; i++) await client.put(`seed${i}`, Buffer.alloc(1_000, i));

    let writing = true;
    let written = 0;
    const load = (async () => {
      while (writing) await client.put(`load${written++}.`, Buffer.alloc(500, written));
    })();
    for (let i = 0; i < saves; i++) {
      const before = written - 1;
      const path = join(directory, `${i}.db`);
      const args = ['--endpoints', cluster.endpoints[0]!, 'snapshot', 'save', path];
      const { code, stderr } = await runCommand(etcdctl, args, { env: { ETCDCTL_API: '3' } });
      expect({ code, stderr: code === 0 ? '' : stderr }).toEqual({ code: 0, stderr: '' });
      const file = await readFile(path);
      expect(file.length % 512).toBe(32);
      expect(file.subarray(-32)).toEqual(createHash('sha256').update(file.subarray(0, -32)).digest());
      // The snapshot must contain all writes acknowledged before the command started.
      for (const key of [`seed${seeded - 1}`, ...(before > 0 ? [`load${before - 1}.`] : [])]) {
        expect(file.includes(key)).toBe(true);
      }
    }
    writing = false;
    await load;
    expect(await readdir(directory)).toHaveLength(saves);
  });
});

test('kvctl does not report success when it exits in the middle of a command', async () => {
  const neverOpens = `import fs from 'node:fs'; import { syncBuiltinESMExports } from 'node:module';
    fs.promises.realpath = () => new Promise(() => {}); syncBuiltinESMExports();`;
  const env = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(neverOpens)}` };
  expect(await runKvctl(['snapshot', 'status', 'backup.db'], { env })).toMatchObject({ code: 1, stdout: '' });
});

test('reports an error when the reader of a piped snapshot exits', async () => {
  const cluster = await KvdCluster.start(1);
  open.push(() => cluster.close());
  const client = new RawClient(cluster.endpoints[0]!);
  open.push(() => client.close());
  // More than a pipe buffer holds.
  await client.put('large', Buffer.alloc(1_000_000));
  const words = [kvctlProgram, '--endpoints', cluster.endpoints[0]!, 'snapshot', 'save', '-'];
  const kvctl = spawn(process.execPath, words, { stdio: ['ignore', 'pipe', 'pipe'] });
  kvctl.stdout.once('data', () => kvctl.stdout.destroy());
  const [stderr, [code]] = await Promise.all([text(kvctl.stderr), once(kvctl, 'exit')]);
  expect([code, stderr]).toEqual([141, 'Error: the output is incomplete (EPIPE: broken pipe, write)\n']);
});
