/**
 * Adds two indexes to 200,000 records while writers that do not declare them keep changing records.
 * Builders, writers and members are killed throughout the builds. Afterward, no entry may be wrong.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { scaled } from '@quorate/base/testing';
import { open } from 'quorate';
import { Client, type ValueSpace } from 'quorate/client';
import { type BuildProgress, Collection, type CollectionOptions } from 'quorate/collection';
import { expect, onTestFinished, test } from 'vitest';
import { killServers, ServerProcess, waitFor } from '../support/launcher.ts';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../support/servers/etcd-process.ts';
import { KvdCluster } from '../support/servers/kvd-process.ts';
import { summarize, tally } from '../support/tally.ts';

interface User {
  readonly email: string;
  readonly handle: string;
  readonly team: string;
  readonly score: number;
}

interface Store {
  readonly name: string;
  readonly location: { readonly dataDir: string } | { readonly endpoints: string[] };
  /** Kills and restarts the leader, or the one of `workers` that owns the directory. */
  killMember(workers: readonly Worker[]): Promise<void>;
  /** Waits for the restarted member, if the builds can continue without it. */
  recovered?(): Promise<void>;
}

const program = join(import.meta.dirname, '../support/workloads/collection-worker.mjs');
const recordCount = scaled(200_000);
/** Each round kills the builder and a member, and every other round also kills a writer. */
const roundCount = 6;
const waitLimitMs = 300_000;
const oldDefinition: CollectionOptions<User> = { unique: ['email'] };
const newDefinition: CollectionOptions<User> = { unique: ['email', 'handle'], indexes: [['team', 'score']] };

test('a shared directory keeps every entry right', async () => {
  const dataDir = join(temporaryDirectory(), 'data');
  const killMember = async (workers: readonly Worker[]): Promise<void> => {
    const owner = await waitFor('an owner', waitLimitMs, async () => {
      const lock = readFileSync(join(dataDir, 'lock'), 'utf8');
      return workers.find(({ process }) => lock !== '' && process.pid === JSON.parse(lock).pid);
    });
    await owner.restart();
  };
  await addIndexesUnderKills({ name: 'shared', location: { dataDir }, killMember });
});

test('three kvd members keep every entry right', async () => {
  const cluster = await KvdCluster.start(3);
  onTestFinished(() => cluster.close());
  const killMember = async (): Promise<void> => {
    const leader = await leaderOf(cluster.members);
    await leader.kill('SIGKILL');
    leader.start();
  };
  const recovered = (): Promise<void> => cluster.healthy();
  await addIndexesUnderKills({ name: 'kvd', location: { endpoints: cluster.endpoints }, killMember, recovered });
});

test('etcd keeps every entry right', needsEtcd, async () => {
  const installation = etcdsToCompare().at(-1)!;
  const etcd = await EtcdProcess.start({ installation });
  onTestFinished(() => etcd.stop());
  const killMember = (): Promise<void> => etcd.kill().then(() => etcd.up());
  const name = `etcd ${installation.version}`;
  await addIndexesUnderKills({ name, location: { endpoints: [etcd.endpoint] }, killMember });
});

async function addIndexesUnderKills(store: Store): Promise<void> {
  await withHandle(store, (db) => new Collection<User>(db, 'users', oldDefinition).putAll(initialUsers()));
  const writers = [1, 2].map(() => new Worker('writer', store, oldDefinition));
  const writeCount = (): number => writers.reduce((sum, { messageCount }) => sum + messageCount, 0);
  await eachWrites(writers);
  const writesBefore = writeCount();
  const builder = new Worker('builder', store, newDefinition);
  const workers = [...writers, builder];
  const reaches = (what: string, isDone: () => boolean): Promise<void> =>
    builder.waitFor(what, () => {
      for (const writer of writers) expect(writer.process.exitStatus, writer.process.log()).toBeUndefined();
      return isDone();
    });

  for (let round = 0; round < roundCount; round++) {
    // The last 20% are left so that no build can finish before its kill arrives.
    const [first, second] = [1, 2].map((step) => (0.8 * (2 * round + step)) / (2 * roundCount)) as [number, number];
    await reaches('progress of the builds', () => builder.share >= first);
    // The builder stays down during these waits, which would otherwise let it finish early.
    await builder.restart(async () => {
      if (round % 2 === 0) await writers[0]!.restart();
      await store.recovered?.();
    });
    await reaches('progress after a restart', () => builder.share >= second);
    await store.killMember(workers);
  }
  expect(await builder.process.exited, builder.process.log()).toBe(0);
  const writesDuring = writeCount() - writesBefore;
  await eachWrites(writers);
  for (const { process } of writers) process.child.send('stop');
  for (const { process } of writers) expect(await process.exited, process.log()).toBe(0);

  const entryCount = await withHandle(store, checkEntries);
  expect(writesDuring).toBeGreaterThan(0);
  tally({ 'writes during builds': writesDuring, 'entries checked': entryCount });
  summarize(
    `${store.name}: ${entryCount} entries right after ${writesDuring} writes during the builds, ` +
      `with ${roundCount} kills each of the builder and a member`,
  );
}

function* initialUsers(): Generator<[string, User]> {
  for (let i = 0; i < recordCount; i++)
    yield [`u${i}`, { email: `${i}@example.com`, handle: `h${i}`, team: `team ${i % 20}`, score: (i % 1_999) - 999 }];
}

async function eachWrites(writers: readonly Worker[]): Promise<void> {
  const targets = writers.map(({ messageCount }) => messageCount + 100);
  await Promise.all(writers.map((one, i) => one.waitFor('writes', () => one.messageCount >= targets[i]!)));
}

/** Compares the stored entries with those that the records require, at one revision. Returns their number. */
async function checkEntries(db: ValueSpace): Promise<number> {
  const prefix = 'collection/users/';
  const stored = await db.text.map(prefix);
  const under = (start: string): [string, string][] =>
    [...stored].flatMap(([key, value]) => (key.startsWith(start) ? [[key.slice(start.length), value] as const] : []));
  const users = under(`${prefix}records/`).map(([id, text]): [string, User] => [id, JSON.parse(text)]);
  const { indexes } = JSON.parse(stored.get(`${prefix}schema`)!) as {
    indexes: { id: string; fields: (keyof User)[]; isUnique: boolean; state: string }[];
  };
  expect(users.length).toBeGreaterThan(recordCount / 2);
  expect(indexes.map(({ fields, state }) => `${fields} ${state}`).sort()).toEqual([
    'email ready',
    'handle ready',
    'team,score ready',
  ]);
  for (const { id, fields, isUnique } of indexes) {
    const entries = new Map(under(`${prefix}index/${id}/entries/`));
    // A second owner of a unique value counts as missing, because the entry names only one of them.
    const missing = users.filter(([userId, user]) => {
      const key = fields.map((field) => encode(user[field])).join('') + (isUnique ? '' : userId);
      return entries.get(key) !== userId || !entries.delete(key);
    });
    const wrong = { missing: missing.slice(0, 10), stale: [...entries].slice(0, 10) };
    expect(wrong, `the index on ${fields}`).toEqual({ missing: [], stale: [] });
  }
  return users.length * indexes.length;
}

/** Follows the stored format, without the product's code. The only character of these texts that needs escaping is a space. */
function encode(value: string | number): string {
  if (typeof value === 'string') return `s${value.replaceAll(' ', '!20')} `;
  const bits = new BigUint64Array(Float64Array.of(value).buffer)[0]!;
  const sortable = value < 0 ? BigInt.asUintN(64, ~bits) : bits | (1n << 63n);
  return `n${sortable.toString(16).padStart(16, '0')} `;
}

async function withHandle<Result>({ location }: Store, use: (db: ValueSpace) => Promise<Result>): Promise<Result> {
  await using db = 'dataDir' in location ? await open(location) : new Client({ ...location, timeoutMs: waitLimitMs });
  return await use(db);
}

function leaderOf<Member extends { readonly endpoint: string }>(members: readonly Member[]): Promise<Member> {
  return waitFor('a leader', waitLimitMs, async () => {
    for (const member of members) {
      await using client = new Client({ endpoints: [member.endpoint], timeoutMs: waitLimitMs });
      const { header, leader } = await client.maintenance.status();
      if (header?.memberId === leader) return member;
    }
    return undefined;
  });
}

function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-collections-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

/** A writer or a builder, across its restarts. */
class Worker {
  process: ServerProcess;
  /** A writer sends one message for each acknowledged write. */
  messageCount = 0;
  /** The share of the records that each build has indexed, according to the current process. */
  readonly #shares = new Map<string, number>();
  readonly #command: readonly string[];
  readonly #logPath = join(temporaryDirectory(), 'log');

  constructor(role: 'writer' | 'builder', { location }: Store, definition: CollectionOptions<User>) {
    this.#command = [process.execPath, program, role, JSON.stringify({ ...location, definition, recordCount })];
    this.process = this.#start();
    onTestFinished(() => killServers([this.process]));
  }

  /** The progress of the build that is furthest ahead. */
  get share(): number {
    return Math.max(0, ...this.#shares.values());
  }

  waitFor(what: string, isDone: () => boolean): Promise<void> {
    return this.process.waitFor(what, waitLimitMs, async () => isDone() || undefined);
  }

  async restart(whileDown?: () => Promise<void>): Promise<void> {
    expect(await this.process.kill(), this.process.log()).toBe('SIGKILL');
    this.#shares.clear();
    await whileDown?.();
    this.process = this.#start();
  }

  #start(): ServerProcess {
    const started = new ServerProcess(this.#command, this.#logPath, { ipc: true });
    started.child.on('message', (message: BuildProgress | 1) => {
      this.messageCount++;
      if (message !== 1) this.#shares.set(message.fields.join(), message.indexed / message.total);
    });
    return started;
  }
}
