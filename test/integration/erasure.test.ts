/** An erasure removes deleted and overwritten data from all files, or names the member that prevents it. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { offlineDefragmentAdvice } from '@quorate/backend';
import { silentLogger } from '@quorate/base';
import { freeUrl } from '@quorate/base/testing';
import { Status } from '@quorate/proto';
import { Client, type ErasureProgress, type OpenOptions, open, type Quorate } from '@quorate/quorate';
import { Collection } from '@quorate/recipes/collection';
import { expect, onTestFinished, test, vi } from 'vitest';
import { runKvctlHere } from '../support/cli/kvctl.ts';

vi.mock('../../packages/backend/src/lmdb/platform.ts', { spy: true });

const secret = 'lovelace';
const listening = { listenClientUrls: ['http://127.0.0.1:0'] };
const eventually = { timeout: 30_000 };

function setUp() {
  const directory = mkdtempSync(join(tmpdir(), 'erasure-'));
  const opened: Quorate[] = [];
  onTestFinished(async () => {
    await Promise.all(opened.map((db) => db.close()));
    rmSync(directory, { recursive: true });
  });
  const start = async (name: string, options: Pick<OpenOptions, 'cluster'> = {}): Promise<Quorate> => {
    const db = await open({ name, dataDir: join(directory, name), logger: silentLogger, ...listening, ...options });
    opened.push(db);
    return db;
  };
  /** Temporary files come and go during the search. */
  const filesWith = (text: string): string[] =>
    readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((name) => {
      const path = join(directory, name);
      return statSync(path, { throwIfNoEntry: false })?.isFile() && readFileSync(path).includes(text);
    });
  return { directory, start, filesWith };
}

async function threeMembers() {
  const { start, ...rest } = setUp();
  const members = { a: await freeUrl(), b: await freeUrl(), c: await freeUrl() };
  const member = (name: string): Promise<Quorate> => start(name, { cluster: { members } });
  const [a, b, c] = await Promise.all([member('a'), member('b'), member('c')]);
  return { ...rest, start, members, member, a, b, c };
}

async function fleet() {
  const { start, ...rest } = setUp();
  const urls = [await freeUrl(), await freeUrl(), await freeUrl(), await freeUrl()];
  const replica = (i: number): Promise<Quorate> =>
    start(`r${i}`, { cluster: { join: urls.slice(0, 3), voters: 3, listenPeerUrls: [urls[i]!] } });
  const voters = await Promise.all([replica(0), replica(1), replica(2)]);
  return { ...rest, replica, voters };
}

function clientOf(db: Quorate): Client {
  const client = new Client({ endpoints: [`127.0.0.1:${db.clientPorts[0]}`] });
  onTestFinished(() => client.close());
  return client;
}

/** Leaves the secret in a record and its index, a large value, an overwritten value, a stored result and the last tombstone. */
async function addAndDeleteUser(db: Quorate): Promise<void> {
  const client = clientOf(db);
  const users = new Collection<{ email: string }>(db, 'users', { unique: ['email'] });
  await users.put('1', { email: `${secret}@example.com` });
  await users.put('2', { email: 'babbage@example.com' });
  await db.text.put('photo', secret.repeat(100_000));
  await db.text.put('note', `by ${secret}`);
  await db.text.put(`seen/${secret}`, '');
  await db.text.delete('photo');
  await users.delete('1');
  await client.kv.put('note', 'anonymous', { prevKv: true });
  await db.text.delete(`seen/${secret}`);
}

/** Runs `erase` while a client increments a counter, and checks that each increment took effect once. */
async function underWrites(db: Quorate, erase: () => Promise<unknown>): Promise<void> {
  const client = clientOf(db);
  let isErasing = true;
  const write = async (key: string): Promise<void> => {
    let count = 0;
    while (isErasing) await client.text.put(key, `${++count}`);
    expect((await client.kv.get(key)).kvs[0]).toMatchObject({ version: count, value: Buffer.from(`${count}`) });
  };
  const erased = erase().finally(() => {
    isErasing = false;
  });
  await Promise.all([erased, write('counter/1'), write('counter/2')]);
}

async function expectCurrentData(db: Quorate): Promise<void> {
  expect(await db.text.get('note')).toBe('anonymous');
  expect([...(await new Collection(db, 'users').map({})).values()]).toEqual([{ email: 'babbage@example.com' }]);
}

test('an idle member erases its files and its saved index, and keeps its current data', async () => {
  const { start, filesWith } = setUp();
  let db = await start('a');
  await db.text.putAll(Array.from({ length: 12_000 }, (_, i) => [`${i % 2 === 0 ? secret : 'other'}/${i}`, '']));
  await addAndDeleteUser(db);
  await db.close();
  db = await start('a');
  await db.text.deletePrefix(`${secret}/`);
  expect(filesWith(secret)).toEqual(expect.arrayContaining([join('a', 'db'), join('a', 'db.index')]));
  const keys = await db.kv.get('\0', { fromKey: true, countOnly: true });

  const steps: ErasureProgress[] = [];
  await db.eraseHistory({ onProgress: (progress) => void steps.push(progress) });
  expect(filesWith(secret)).toEqual([]);
  expect(steps).toEqual(['check', 'compact', 'rewrite', 'check'].map((step) => ({ step, member: 'a' })));
  await db.close();
  expect(filesWith(secret)).toEqual([]);
  db = await start('a');
  await expectCurrentData(db);
  expect((await db.kv.get('\0', { fromKey: true, countOnly: true })).count).toBe(keys.count);
  expect((await db.rpc.lease.leaseLeases({})).leases).toEqual([]);
});

test('an idle member erases a stored result, and concurrent erasures all succeed', async () => {
  const { start, filesWith } = setUp();
  const db = await start('a');
  await addAndDeleteUser(db);
  await Promise.all([db.eraseHistory(), db.eraseHistory(), db.maintenance.defragment(), db.eraseHistory()]);
  expect(filesWith(secret)).toEqual([]);
});

test('a canceled erasure can be repeated under writes, and a watch continues', async () => {
  const { start, filesWith } = setUp();
  const db = await start('a');
  await addAndDeleteUser(db);
  const { revision } = (await db.kv.get('note')).header;
  const watcher = db.text.watch('later', { startRevision: revision + 1 });
  const change = watcher[Symbol.asyncIterator]().next();
  const canceled = new AbortController();
  const onProgress = ({ step }: ErasureProgress): void => void (step === 'rewrite' && canceled.abort());
  await expect(db.eraseHistory({ onProgress, signal: canceled.signal })).rejects.toThrow(/abort/);
  await underWrites(db, () => db.eraseHistory());
  expect(filesWith(secret)).toEqual([]);
  await db.text.put('later', 'value');
  expect((await change).value).toMatchObject({ key: 'later', value: 'value' });
});

test("an erasure obeys its own timeout, but not the client's default", async () => {
  const db = await setUp().start('a');
  const client = new Client({ endpoints: [`127.0.0.1:${db.clientPorts[0]}`], timeoutMs: 1 });
  onTestFinished(() => client.close());
  await expect(client.eraseHistory()).resolves.toBeUndefined();
  await expect(client.eraseHistory({ timeoutMs: 1 })).rejects.toMatchObject({ status: Status.DEADLINE_EXCEEDED });
});

test('writes that are not awaited keep their order during an erasure', async () => {
  const db = await setUp().start('a');
  const client = clientOf(db);
  await client.kv.put('key', '');
  let isErasing = true;
  const erased = db.eraseHistory().finally(() => {
    isErasing = false;
  });
  const revisions: Promise<number>[] = [];
  while (isErasing) {
    revisions.push(client.kv.put('key', '').then(({ header }) => header.revision));
    await Promise.all([setImmediate(), revisions.at(-100)]);
  }
  await erased;
  const applied = await Promise.all(revisions);
  expect(applied).toEqual(applied.toSorted((a, b) => a - b));
});

test('kvctl erases three members and a learner under writes', async () => {
  const { a, b, start, members, filesWith } = await threeMembers();
  const d = await freeUrl();
  await addAndDeleteUser(a);
  await vi.waitFor(() => a.cluster.memberAdd([d], { isLearner: true }), eventually);
  await start('d', { cluster: { members: { ...members, d }, state: 'existing' } });
  await underWrites(a, async () => {
    const stderr = expect.stringContaining('Rewriting the files of member d\n');
    const result = await runKvctlHere({ args: ['erase-history'] }, `127.0.0.1:${b.clientPorts[0]}`);
    expect(result).toMatchObject({ code: 0, stdout: 'Erased the history from all members\n', stderr });
  });
  expect(filesWith(secret)).toEqual([]);
  await expectCurrentData(b);
});

test('a member that is down fails the erasure before any history is lost, and catches up for the next', async () => {
  const { a, c, member, filesWith } = await threeMembers();
  await c.close();
  await addAndDeleteUser(a);
  await expect(a.eraseHistory()).rejects.toThrow('cannot erase the history of member c: it is down');
  await a.kv.get('note', { revision: 1 });
  const returned = await member('c');
  await vi.waitFor(() => a.eraseHistory(), eventually);
  expect(filesWith(secret)).toEqual([]);
  await expectCurrentData(returned);
});

test('a member that is added during an erasure must take part in it', async () => {
  const { a, filesWith } = await threeMembers();
  await addAndDeleteUser(a);
  const url = await freeUrl();
  // Members must have been connected for a while before they accept another.
  const { member } = await vi.waitFor(() => a.cluster.memberAdd([url], { isLearner: true }), eventually);
  await a.cluster.memberRemove(member!.id);
  let added: Promise<unknown> | undefined;
  const onProgress = ({ step }: ErasureProgress): void => {
    if (step === 'rewrite') added ??= a.cluster.memberAdd([url], { isLearner: true });
  };
  // It never starts, so it cannot confirm that it has no old data.
  await expect(a.eraseHistory({ onProgress })).rejects.toThrow(/of member [0-9a-f]+: it is down/);
  await added;
  expect(filesWith(secret)).toEqual([]);
});

test.for(['db.damaged', 'set-aside/20270101T000000Z'])('%s fails an erasure until it is deleted', async (name) => {
  const { start, directory } = setUp();
  const db = await start('a');
  const path = join(directory, 'a', name);
  if (name === 'db.damaged') writeFileSync(path, secret);
  else mkdirSync(path, { recursive: true });
  await expect(db.eraseHistory()).rejects.toThrow(`member a: it has set-aside data; check and delete ${name} in`);
  rmSync(path, { recursive: true });
  await db.eraseHistory();
});

test('on Windows, an erasure fails with the procedure to follow, and a new backup is clean', async () => {
  const { start, directory, filesWith } = setUp();
  vi.mocked(offlineDefragmentAdvice).mockReturnValue('kvctl defrag --data-dir');
  onTestFinished(() => void vi.mocked(offlineDefragmentAdvice).mockReset());
  const db = await start('a');
  await addAndDeleteUser(db);
  await expect(db.eraseHistory()).rejects.toThrow(/member a: Windows cannot .* restore it into new data directories/);
  await db.backup(join(directory, 'backup.db'));
  expect(filesWith(secret)).not.toContain('backup.db');
  await expectCurrentData(db);
});

test('a replica without a seat erases its fleet under writes, once its own set-aside data is gone', async () => {
  const { replica, voters, directory, filesWith } = await fleet();
  const setAside = join(directory, 'r3', 'set-aside', '20270101T000000Z');
  await (await replica(3)).close();
  mkdirSync(setAside, { recursive: true });
  const spare = await replica(3);
  await addAndDeleteUser(voters[0]);
  await expect(spare.eraseHistory()).rejects.toThrow('member r3: it has set-aside data');
  rmSync(setAside, { recursive: true });
  await underWrites(voters[1], () => vi.waitFor(() => spare.eraseHistory(), eventually));
  expect(filesWith(secret)).toEqual([]);
  await expectCurrentData(spare);
});
