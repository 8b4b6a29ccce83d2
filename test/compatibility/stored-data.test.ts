/**
 * Checks that data stored by released versions opens completely, row by row.
 * `stored-by-0.1.0.json` holds the compressed files of a 0.1.0 member with puts, a delete,
 * a compaction at revision 3, a large value, a lease, a transaction, a membership change and an
 * alarm.
 */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { lmdbBackendFactory, walkLmdbFile } from '@quorate/backend';
import { noCrashPoints, silentLogger, silentMeter, UnsupportedError } from '@quorate/base';
import { open, type Quorate } from '@quorate/quorate';
import { nodeClock } from '@quorate/runtime';
import { afterEach, beforeEach, expect, test } from 'vitest';

const stored = new URL('../support/upgrades/stored-by-0.1.0.json', import.meta.url);
const segment = 'wal/0000000000000000-0000000000000001.wal';
const segmentBytes = 64 * 1024;

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-stored-'));
  mkdirSync(join(directory, 'wal'));
  const files = JSON.parse(readFileSync(stored, 'utf8')) as Record<string, string>;
  for (const [name, content] of Object.entries(files)) {
    writeFileSync(join(directory, name), gunzipSync(Buffer.from(content, 'base64')));
  }
});
afterEach(() => rmSync(directory, { recursive: true }));

test('data from 0.1.0 opens completely, and only a stale alarm is disarmed', async () => {
  const before = await rowsOf(join(directory, 'db'));
  const db = await open({ dataDir: directory, tuning: { walSegmentBytes: segmentBytes } });
  try {
    await expectWhole(db);
    // The member raises the cluster version in the background.
    const version = async (): Promise<string> => (await db.maintenance.status()).storageVersion;
    await expect.poll(version, { timeout: 10_000 }).toBe('3.7.0');
  } finally {
    await db.close();
  }
  const after = await rowsOf(join(directory, 'db'));
  expect(before.get('1 consistent_index')).not.toBe(after.get('1 consistent_index'));
  after.set('1 consistent_index', before.get('1 consistent_index')!);
  const alarm = [...before.keys()].filter((key) => key.startsWith('3 '));
  expect(alarm).toHaveLength(1);
  before.delete(alarm[0]!);
  // Alone in its cluster, the member raises the cluster version, marks the legacy history, and locks out older programs.
  const changed = {
    '0 format': 'quorate 1, in use by kvd 0.17.0: nothing is damaged, install that version or a later one',
    '4 clusterVersion': '3.7.0-history+kvd.0.17.0',
    '4 neededVersion': '0.17.0',
  };
  for (const [key, text] of Object.entries(changed)) before.set(key, Buffer.from(text).toString('hex'));
  // The new leader's run has a random ID.
  expect(after.delete('1 log_history')).toBe(true);
  expect(after).toEqual(before);
  expect(readdirSync(join(directory, 'wal')).filter((name) => name.endsWith('.wal'))).toEqual([segment.slice(4)]);
  const log = readFileSync(join(directory, segment));
  expect([log.toString('latin1', 0, 8), log.readUInt32LE(8), log.length]).toEqual(['QRMWAL\r\n', 1, segmentBytes]);
});

test('data from a later version is left unchanged, with advice to run that version, even if marked corrupt', async () => {
  const options = { directory, clock: nodeClock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  const store = await lmdbBackendFactory(options).open('db');
  store.put({ name: 'format', id: 0 }, 'format', Buffer.from('quorate 2'));
  await store.close();
  const reason = 'written by a later version: a store of format 2, in which nothing was changed';
  for (const note of [undefined, 'the pages contradict each other']) {
    if (note !== undefined) writeFileSync(join(directory, 'store-damaged'), note);
    const before = contentsOf(directory);
    const opening = open({ dataDir: directory });
    await expect(opening).rejects.toThrow(reason);
    await expect(opening).rejects.toThrow(UnsupportedError);
    expect(contentsOf(directory)).toEqual(before);
  }
});

function contentsOf(path: string): Record<string, string> {
  const files = readdirSync(path, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return Object.fromEntries(
    files.map(({ name, parentPath }) => [name, readFileSync(join(parentPath, name)).toString('base64')]),
  );
}

async function expectWhole(db: Quorate): Promise<void> {
  const textOf = async (key: string, revision = 0): Promise<string | undefined> =>
    (await db.kv.get(key, { revision })).kvs[0]?.value.toString('latin1');
  expect(await textOf('alpha')).toBe('two');
  expect(await textOf('beta', 4)).toBe('\x00\xff\x80');
  expect(await textOf('beta')).toBeUndefined();
  expect(await textOf('large')).toBe('x'.repeat(9_000));
  expect([await textOf('t1'), await textOf('t2')]).toEqual(['1', '2']);
  await expect(textOf('alpha', 2)).rejects.toThrow('required revision has been compacted');
  const lease = await db.rpc.lease.leaseTimeToLive({ id: 77n, keys: true });
  expect([lease.grantedTTL, lease.keys.map(String)]).toEqual([1_000_000_000, ['leased']]);
  // The NOSPACE alarm no longer applies, so the member disarms it.
  await expect.poll(async () => (await db.rpc.maintenance.alarm({ action: 0 })).alarms).toEqual([]);
  const { members } = await db.cluster.memberList();
  expect(members.map(({ id, name }) => [id, name])).toEqual([[0x8e9e05c52164694dn, 'default']]);
  const { hash, compactRevision } = await db.rpc.maintenance.hashKV({ revision: 8 });
  expect([hash, compactRevision]).toEqual([2271151347, 3]);
}

/** Returns all rows of a store, by bucket and key. */
async function rowsOf(path: string): Promise<Map<string, string>> {
  const bytes = readFileSync(path);
  const rows = new Map<string, string>();
  const file = {
    size: () => Promise.resolve(bytes.length),
    read: (position: number, length: number) => Promise.resolve(bytes.subarray(position, position + length)),
  };
  await walkLmdbFile(file, {
    onRow: ({ bucketId, key, value }) => void rows.set(`${bucketId} ${key}`, value.toString('hex')),
    onProblem: (offset, reason) => expect.unreachable(`${reason} at ${offset}`),
  });
  return rows;
}
