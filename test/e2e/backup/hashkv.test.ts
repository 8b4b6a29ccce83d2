/** Compares `kvctl hashkv` with `etcdutl hashkv`, and with the hash of the running member. */
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { kvctl } from '../../support/backup/backup-scenario.ts';
import { type CommandResult, runCommand, runKvctlHere } from '../../support/cli/kvctl.ts';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

/** Each stage continues the history of the previous one, and is saved as a snapshot. */
const stages = {
  empty: [],
  uncompacted: ['put a 1', 'put b 1', 'put a 2', 'put c 1', 'del b', 'put a 3', 'put d 1'],
  compacted: ['compact 6 --physical', 'del c'],
  deleted: ['del --from-key a'],
  'compacted-at-a-delete': ['compact 10 --physical'],
};
const names = Object.keys(stages);
const directory = mkdtempSync(join(tmpdir(), 'kvd-hashkv-'));
const memberHashes = new Map<string, number>();
const pathOf = (name: string): string => join(directory, name);

const ours = (name: string, ...flags: string[]): Promise<CommandResult> =>
  runKvctlHere({ args: ['hashkv', pathOf(name), ...flags] }, '127.0.0.1:1');

beforeAll(async () => {
  const cluster = await KvdCluster.create(1);
  try {
    const member = cluster.members[0]!;
    member.start();
    await cluster.healthy();
    const run = (line: string): Promise<string> => kvctl(line.split(' '), member.endpoint);
    for (const [name, lines] of Object.entries(stages)) {
      for (const line of lines) await run(line);
      await kvctl(['snapshot', 'save', pathOf(name)], member.endpoint);
      memberHashes.set(name, Number((await run('endpoint hashkv')).split(', ')[1]));
      // The snapshot has committed the store, and the member is idle.
      copyFileSync(join(member.options.directory, 'db'), pathOf(`${name}.store`));
    }
  } finally {
    await cluster.close();
  }
});

afterAll(() => rmSync(directory, { recursive: true }));

test.each(names)('the snapshot and the store have the hash of the member: %s', async (name) => {
  const ofSnapshot = await ours(name, '-w', 'json');
  expect(JSON.parse(ofSnapshot.stdout)).toMatchObject({ hash: memberHashes.get(name) });
  expect(await ours(`${name}.store`, '-w', 'json')).toEqual(ofSnapshot);
});

test('rejects a corrupt snapshot, and a file of another kind', async () => {
  const bytes = readFileSync(pathOf('compacted'));
  bytes[bytes.length - 1]! ^= 1;
  writeFileSync(pathOf('corrupt'), bytes);
  writeFileSync(pathOf('text'), 'text');
  expect(await ours('corrupt')).toMatchObject({ code: 1, stdout: '', stderr: expect.stringContaining('sha256') });
  expect(await ours('text')).toMatchObject({ code: 1, stdout: '', stderr: expect.stringContaining('is not a store') });
});

const etcd37 = etcdsToCompare().filter(({ minor }) => minor === '3.7');

describe.for(etcd37)('like etcdutl $version', needsEtcd, (installation) => {
  async function expectSame(name: string, ...flags: string[]): Promise<void> {
    // etcdutl modifies the file that it hashes.
    const copy = pathOf('copy');
    copyFileSync(pathOf(name), copy);
    const theirs = await runCommand(join(dirname(installation.etcdctl), 'etcdutl'), ['hashkv', copy, ...flags]);
    const stderr = /^Error: .*\n/m.exec(theirs.stderr)?.[0] ?? '';
    // kvctl draws all tables with the ASCII frame of etcdctl 3.6.
    const stdout = theirs.stdout
      .replaceAll('─', '-')
      .replaceAll('│', '|')
      .replace(/[┌┬┐├┼┤└┴┘]/g, '+');
    expect({ flags, ...(await ours(name, ...flags)) }).toEqual({ flags, code: theirs.code, stdout, stderr });
  }

  test.each(names)('hashes each revision, or rejects it: %s', async (name) => {
    for (const revision of [-1, 0, 1, 5, 6, 7, 9, 10, 11]) await expectSame(name, `--rev=${revision}`);
  });

  test("hashes etcd's own store, whose import has the same hash and reports its size", async () => {
    const etcd = await EtcdProcess.start({ installation });
    try {
      // A physical compaction commits the store, so no write is only in the WAL.
      for (const line of [...stages.uncompacted, 'compact 6 --physical']) await kvctl(line.split(' '), etcd.endpoint);
      await etcd.kill();
      copyFileSync(join(etcd.dataDir, 'member', 'snap', 'db'), pathOf('etcd.db'));
      const args = ['import', etcd.dataDir, '--to', pathOf('imported')];
      expect((await runKvctlHere({ args }, '127.0.0.1:1')).stderr).toMatch(
        /^The new store uses \d+ kB \(\d+ bytes\)\n$/,
      );
    } finally {
      await etcd.stop();
    }
    await expectSame('etcd.db');
    expect(await ours('imported/oracle/db')).toEqual(await ours('etcd.db'));
  });

  test.each(['simple', 'json', 'table', 'fields', 'protobuf'])('prints the %s format', async (format) => {
    await expectSame('compacted', '-w', format, '--timeout', '1s');
  });
});
