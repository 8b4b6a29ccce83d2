/**
 * Adds the data of the current build to `frozen/`. Run it from the root of the checkout:
 * `node test/dist/compatibility/freeze.js`.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { basename, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { freePorts } from '@quorate/base/testing';
import type { SessionData } from 'express-session';
import Keyv from 'keyv';
import { createStorage } from 'unstorage';
import { archiveSuffix, pack } from './archive.ts';
import { contentsOf, digestOf, type FrozenCluster, type Manifest } from './manifest.ts';

// Lock files and schedules record the host name. The product must load after this replacement.
os.hostname = () => 'frozen';
syncBuiltinESMExports();
const { Client, op, open, StandbyAdmin, StandbyGroup } = await import('quorate');
const { Cache } = await import('quorate/cache');
const { Collection, each } = await import('quorate/collection');
const express = await import('quorate/express-session');
const fastify = await import('quorate/fastify-session');
const { KeyvStore } = await import('quorate/keyv');
const { publish } = await import('quorate/pubsub');
const { Queue } = await import('quorate/queue');
const { RateLimiter } = await import('quorate/rate-limiter');
const { schedule } = await import('quorate/scheduler');
const { quorateDriver } = await import('quorate/unstorage');

type Quorate = Awaited<ReturnType<typeof open>>;

const { version } = JSON.parse(readFileSync('package.json', 'utf8'));
const target = resolve('test/compatibility/frozen', version + archiveSuffix);
const kvctlProgram = resolve('packages/kvctl/bin/kvctl.js');
const tuning = { walSegmentBytes: 64 * 1024, autoCompaction: false } as const;
const hourMs = 3_600_000;
assert(!existsSync(target), `${target} exists, and frozen data never changes`);

// Relative paths keep the temporary directory out of the data.
const directory = mkdtempSync(join(os.tmpdir(), 'quorate-freeze-'));
process.chdir(directory);
const manifest: Manifest = {
  ...(await freezeStore()),
  cluster: await freezeCluster(),
  fleet: await freezeFleet(),
  ...(await freezeRecipes()),
  frozenAtMs: Date.now(),
};
writeFileSync('manifest.json', JSON.stringify(manifest));
writeFileSync(target, pack(directory));
rmSync(directory, { recursive: true });
console.log(`wrote ${target}`);
// The abandoned worker and standby member never finish.
process.exit();

/** Writes `stopped`, `killed`, `snapshot.db` and `backup`, which all have the same contents. */
async function freezeStore(): Promise<Pick<Manifest, 'store' | 'backup'>> {
  // Rare commits leave the store behind the WAL.
  const storeTuning = { ...tuning, backendBatchIntervalMs: 60_000 };
  const options = { dataDir: 'stopped', tuning: storeTuning, listenClientUrls: ['http://127.0.0.1:0'] };
  const first = await open(options);
  await writeHistory(first);
  // Only a store with 10,000 versions saves its index.
  const puts = Array.from({ length: 100 }, (_, i) => op.put(`${i}`, ''));
  for (let i = 0; i < 100; i++) await first.kv.txn({ success: puts });
  for (const name of ['root', 'alice']) await first.auth.userAdd(name, `password of ${name}`);
  for (const role of ['root', 'reader']) await first.auth.roleAdd(role);
  await first.auth.roleGrantPermission('reader', 'READ', 'key/', { prefix: true });
  await first.auth.userGrantRole('root', 'root');
  await first.auth.userGrantRole('alice', 'reader');
  await first.auth.enable();
  await first.close();

  const db = await open({ ...options, shared: true });
  const endpoint = `127.0.0.1:${db.clientPorts[0]}`;
  const kvctl = async (...args: string[]): Promise<string> => {
    const flags = ['--endpoints', endpoint, '--user', 'root:password of root'];
    return (await promisify(execFile)(process.execPath, [kvctlProgram, ...flags, ...args])).stdout;
  };
  await kvctl('backup', 'run', 'backup', '--once');
  await db.kv.put('leased later', 'v', { lease: (await db.lease.grant(900)).id });
  const client = new Client({ endpoints: [endpoint], username: 'root', password: 'password of root' });
  await client.kv.put('in a write session', 'v');
  client.close();
  const committed = readFileSync('stopped/db');
  const { revision } = (await db.kv.delete('key/2', { prefix: true })).header!;
  await db.kv.put('key/1', 'only in the WAL');
  copyAsKilled('stopped', 'killed');
  assert(committed.equals(readFileSync('killed/db')), 'the store was committed before it was copied');

  await kvctl('snapshot', 'save', 'snapshot.db');
  await kvctl('backup', 'run', 'backup', '--once', '--full-every', '1ms');
  await kvctl('backup', 'export', 'backup', 'exported.db', '--rev', `${revision}`);
  const exported = { revision, digest: digestOf(readFileSync('exported.db')) };
  rmSync('exported.db');
  const backup = { list: await kvctl('backup', 'list', 'backup', '-w', 'json'), exported };
  const store = await contentsOf(db);
  await db.close();
  return { store, backup };
}

/** Writes `cluster`, in which m1 has installed a snapshot, and m2 lacks the last write. */
async function freezeCluster(): Promise<FrozenCluster> {
  const urls = await peerUrls('m0', 'm1', 'm2');
  const shortLog = { ...tuning, snapshotCount: 5, snapshotCatchUpEntries: 2, keptLogBytes: 0 };
  const start = (name: string): Promise<Quorate> =>
    open({ name, dataDir: `cluster/${name}`, cluster: { members: urls }, tuning: shortLog, localReads: true });
  const [m0, absent, m2] = await Promise.all([start('m0'), start('m1'), start('m2')]);
  await absent.close();
  await writeHistory(m0);
  const m1 = await start('m1');
  await m2.close();
  await m1.kv.put('last', 'v');
  const contents = await contentsOf(m0);
  await Promise.all([m0.close(), m1.close()]);
  return { ...contents, urls };
}

/** Writes `fleet`, in which r0 has handed its seat to r3. */
async function freezeFleet(): Promise<FrozenCluster> {
  const urls = await peerUrls('r0', 'r1', 'r2', 'r3');
  writeFileSync('secret', 'a'.repeat(32));
  const common = { voters: 3, join: Object.values(urls).slice(0, 3), peerSecretFile: 'secret' };
  const start = (name: string): Promise<Quorate> => {
    const cluster = { ...common, listenPeerUrls: [urls[name]!], zone: `zone of ${name}` };
    return open({ name, dataDir: `fleet/${name}`, cluster, tuning });
  };
  const replicas = await Promise.all(['r0', 'r1', 'r2'].map(start));
  const r3 = await start('r3');
  await writeHistory(r3);
  await replicas[0]!.leave();
  await r3.kv.put('last', 'v');
  const contents = await contentsOf(r3);
  for (const db of [...replicas, r3]) await db.close();
  return { ...contents, urls };
}

/** Writes `recipes`, the directory of a process that was killed while it ran a job and held a role. */
async function freezeRecipes(): Promise<Pick<Manifest, 'runs'>> {
  const db = await open({ dataDir: 'running', tuning });
  await writeStandbyGroups(db);
  await writeQueues(db);
  await writeEntries(db);
  await writeCollection(db);
  await writeArrayIndexes(db);
  const runs: number[] = [];
  const ticks = schedule(db, 'tick', { cron: '* * * * * *', missed: 'all' }, ({ dueAt }) => runs.push(+dueAt / 1_000));
  await until(async () => runs.length >= 2);
  await ticks.close();
  copyAsKilled('running', 'recipes');
  rmSync('running', { recursive: true });
  return { runs };
}

async function writeStandbyGroups(db: Quorate): Promise<void> {
  await new StandbyAdmin(db, 'held').set({ failoverDelay: 600 });
  await new Promise((resolve) => {
    void new StandbyGroup(db, 'held', { name: 'holder' }).run(() => new Promise(() => resolve(undefined)));
  });
  const member = new StandbyGroup(db, 'reports', { name: 'former', address: 'former:80', priority: 3 });
  await member.run((role) => role.saveState('saved'));
  const admin = new StandbyAdmin(db, 'reports');
  await admin.drain('former');
  await admin.set({ failback: true, failbackDelay: 7 });
  await admin.set({ antiAffinity: ['held'] });
}

async function writeQueues(db: Quorate): Promise<void> {
  const tasks = new Queue<string>(db, 'tasks');
  await tasks.add('dead', { id: 'dead', attempts: 1 });
  await tasks.add('failed once', { id: 'failed once', backoffMs: hourMs });
  await tasks.add('active', { id: 'active', backoffMs: 1 });
  const worker = tasks.work(
    async (job) => {
      // A real stack trace would store the path of the checkout.
      if (job.data !== 'active') throw Object.assign(new Error('failed'), { stack: 'Error: failed\n    at handler' });
      await job.updateProgress('half');
      await new Promise(() => {});
    },
    { ttl: 600, onFailed() {}, onProblem() {} },
  );
  await until(async () => Object.values(await tasks.counts()).join() === '0,1,1,1');
  void worker.close();
  await tasks.addAll(['first', 'second']);
  await tasks.add('urgent', { priority: 2 });
  await tasks.add('delayed', { delayMs: hourMs });
  await db.kv.txn({ success: [...tasks.prepare('prepared').ops] });

  const reports = new Queue<string>(db, 'reports', { keepCompletedCount: 10 });
  const reporter = reports.work(({ data }) => `result of ${data}`);
  await reports.result(await reports.add('report', { id: 'report', keepResultMs: hourMs }));
  await reporter.close();
  await reports.pause();
}

/** Writes sessions, cache entries and the like. All TTLs are one hour. */
async function writeEntries(db: Quorate): Promise<void> {
  const session = { user: 'ada', cookie: { originalMaxAge: hourMs, expires: new Date(Date.now() + hourMs) } };
  for (const [name, { SessionStore }] of Object.entries({ express, fastify })) {
    const store = new SessionStore(db.namespace(`${name}/`), { userOf: () => 'ada' }) as InstanceType<
      typeof express.SessionStore
    >;
    for (const id of ['a', 'b', 'destroyed'])
      await promisify(store.set).call(store, id, session as unknown as SessionData);
    await promisify(store.destroy).call(store, 'destroyed');
  }
  await new Cache(db, 'users', { ttl: 3_600 }).get('ada', () => 'cached');
  await new Keyv(new KeyvStore(db)).set('prefixed', { n: 1 }, hourMs);
  await new Keyv(new KeyvStore(db), { namespace: 'plain', useKeyPrefix: false }).set('unprefixed', 2);
  const storage = createStorage({ driver: quorateDriver(db) });
  await storage.setItem('page:home', { title: 'Home' });
  await storage.setItemRaw('raw', Buffer.of(0, 255, 32), { ttl: 3_600 });
  await new RateLimiter(db, 'logins', { points: 3, duration: 3_600 }).consume('ada');
  await publish(db, 'news', 'old');
}

/** Writes a collection with a unique index, a secondary one that was built later, and every type of indexed value. */
async function writeCollection(db: Quorate): Promise<void> {
  const users = new Collection(db, 'users', { unique: ['email'] });
  await users.put('ada', { email: 'ada@example.com', team: 'red', rank: 10 });
  await users.put('bob', { email: 'Bob É!', team: 'red', rank: -2.5 });
  await users.put('cy', { email: null, team: 'red', rank: new Date(0) });
  await users.put('di', { team: 'red', rank: true });
  await users.put('guest', { email: 'guest@example.com', team: 'blue' }, { ttl: 3_600 });
  await new Collection(db, 'users', { indexes: [['team', 'rank']] }).ready();
}

/** Writes a collection with a unique and a compound index on arrays. */
async function writeArrayIndexes(db: Quorate): Promise<void> {
  const posts = new Collection(db, 'posts', { unique: [each('slugs')], indexes: [[each('tags'), 'at']] });
  await posts.put('first', { slugs: ['hello', 'hi'], tags: ['news', 'db', 'db'], at: 2 });
  await posts.put('second', { slugs: ['again'], tags: ['db', 7, null], at: 1 });
  await posts.put('empty', { slugs: [], tags: [], at: 3 });
}

/** Fills more than one WAL segment, and leaves overwritten, compacted, binary, large and leased keys. */
async function writeHistory(db: Quorate): Promise<void> {
  for (let i = 0; i < 24; i++) await db.kv.put(`key/${i % 8}`, `${i % 10}`.repeat(i * 300));
  await db.kv.compact(12, { physical: true });
  await db.kv.put('binary', Buffer.of(0, 255, 128));
  await db.kv.put('leased', 'v', { lease: (await db.lease.grant(600)).id });
}

/** Copies a directory in use. Sockets cannot be copied, and the lock file must name no real process. */
function copyAsKilled(from: string, to: string): void {
  cpSync(from, to, { recursive: true, filter: (path) => !/^(?:lock|socket)\.tmp$/.test(basename(path)) });
  const lock = join(to, 'lock');
  const owner = { pid: 2 ** 22, bootId: '00000000-0000-0000-0000-000000000000', pidNamespace: 'pid:[1]' };
  const record = JSON.parse(readFileSync(lock, 'utf8'), (key, value) => owner[key as keyof typeof owner] ?? value);
  writeFileSync(lock, `${JSON.stringify(record)}\n`);
}

async function peerUrls(...names: string[]): Promise<Record<string, string>> {
  const ports = await freePorts(names.length);
  return Object.fromEntries(names.map((name, i) => [name, `http://127.0.0.1:${ports[i]}`]));
}

async function until(isDone: () => Promise<boolean>): Promise<void> {
  for (let polls = 0; !(await isDone()); polls++, await sleep(50)) assert(polls < 600, `timed out: ${isDone}`);
}
