/** Restores a new cluster from the store of a member, without its WAL. */
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { open } from 'quorate';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { keepHistory, kvctl, restoreCluster } from '../../support/backup/backup-scenario.ts';
import { type CommandResult, runKvctlHere } from '../../support/cli/kvctl.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const root = mkdtempSync(join(tmpdir(), 'kvd-store-restore-'));
const source = join(root, 'source');
const store = join(source, 'db');
let lease: string;
let expected: string[];

const restore = (file: string, name: string, ...flags: string[]): Promise<CommandResult> =>
  runKvctlHere({ args: ['snapshot', 'restore', file, '--data-dir', join(root, name), ...flags] }, '127.0.0.1:1');

/** Reads the keys, their history, the lease and the user of a member. */
async function stateOf(endpoint: string): Promise<string[]> {
  const run = (line: string): Promise<string> => kvctl(line.split(' '), endpoint);
  const [{ HashKV }] = JSON.parse(await run('endpoint hashkv -w json')) as [{ HashKV: object }];
  return [
    JSON.stringify({ ...HashKV, header: undefined }),
    await run('get --prefix k'),
    await run('get --prefix k --rev 3'),
    (await run(`lease timetolive ${lease} --keys`)).replace(/remaining\(\d+s\)/, ''),
    await run('user get u --detail'),
  ];
}

function filesOf(directory: string): unknown[] {
  return ['.', ...readdirSync(directory, { recursive: true, encoding: 'utf8' })].map((name) => {
    const { size, ctimeMs } = statSync(join(directory, name));
    return { name, size, ctimeMs };
  });
}

beforeAll(async () => {
  const cluster = await KvdCluster.create(1);
  try {
    const member = cluster.members[0]!;
    member.start();
    await cluster.healthy();
    const run = (line: string): Promise<string> => kvctl(line.split(' '), member.endpoint);
    lease = /lease (\w+)/.exec(await run('lease grant 3600'))![1]!;
    for (const line of ['put k1 a', 'put k1 b', `put k2 c --lease=${lease}`, 'put k3 d', 'del k1', 'compact 3']) {
      await run(line);
    }
    for (const line of ['role add r', 'role grant-permission r read k', 'user add u --no-password']) await run(line);
    await run('user grant-role u r');
    expected = await stateOf(member.endpoint);
    await member.kill('SIGTERM');
    mkdirSync(source);
    writeFileSync(store, readFileSync(join(member.options.directory, 'db')), { mode: 0o400 });
    chmodSync(source, 0o500);
  } finally {
    await cluster.close();
  }
});

afterAll(() => {
  chmodSync(source, 0o700);
  rmSync(root, { recursive: true });
});

test('a read-only store becomes a cluster with the same keys, history, leases and users', async () => {
  const before = filesOf(source);
  const cluster = await KvdCluster.create(2);
  try {
    await restoreCluster(store, cluster, ['--skip-hash-check', ...keepHistory]);
    for (const endpoint of cluster.endpoints) expect(await stateOf(endpoint)).toEqual(expected);
    expect(await kvctl(['put', 'k4', 'e'], cluster.endpoints[0])).toBe('OK\n');
  } finally {
    await cluster.close();
  }
  expect(filesOf(source)).toEqual(before);
});

test('prints the recovered revision, the size and a warning', async () => {
  expect(await restore(store, 'bumped', '--skip-hash-check', '--bump-revision', '100', '--mark-compacted')).toEqual({
    code: 0,
    stdout: expect.stringMatching(/^Restored member .*, at revision 106\nRaised the revision from 6 by 100, .*\n$/),
    stderr: expect.stringMatching(
      /^The new store uses \d+ kB \(\d+ bytes\)\nWarning: recovered revision 6 .* later writes are lost.*\n$/,
    ),
  });
});

test('leaves nothing behind without --skip-hash-check, or for a truncated store or a directory', async () => {
  const truncated = join(root, 'truncated');
  writeFileSync(truncated, readFileSync(store).subarray(0, 8192));
  const before = readdirSync(root);
  expect(await restore(store, 'new')).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/is the store of a kvd member.* add --skip-hash-check\n$/),
  });
  expect(await restore(truncated, 'new', '--skip-hash-check')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`${truncated} is a corrupt store: the page is truncated`),
  });
  expect(await restore(source, 'new', '--skip-hash-check')).toMatchObject({
    code: 1,
    stderr: `Error: open ${source}: is a directory; name a snapshot, or the db file of a member\n`,
  });
  expect(readdirSync(root)).toEqual(before);
});

test('restores the store of 0.1.0 under another name', async () => {
  const stored = new URL('../../support/upgrades/stored-by-0.1.0.json', import.meta.url);
  const { db: content } = JSON.parse(readFileSync(stored, 'utf8')) as { db: string };
  const copy = join(root, 'copy.bin');
  writeFileSync(copy, gunzipSync(Buffer.from(content, 'base64')));
  expect(await restore(copy, 'old', '--skip-hash-check', ...keepHistory)).toMatchObject({ code: 0 });
  await using db = await open({ dataDir: join(root, 'old') });
  expect(await db.rpc.maintenance.hashKV({ revision: 8 })).toMatchObject({ hash: 2271151347, compactRevision: 3 });
});
