/**
 * A cluster of members of an earlier version of kvd and of this one. They are embedded ones, whose
 * peers talk over real sockets: to start one takes a tenth of what a process takes.
 */
import { cpSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Logger, silentLogger } from '@quorate/base';
import { type KeyValue, type OpenOptions, op, open, type Quorate } from 'quorate';
import { expect } from 'vitest';
import { runKvctlHere } from './kvctl.ts';
import { releasedBuild, releasedOpen } from './released.ts';

/** A released version of kvd, built from this repository's history. */
export interface Earlier {
  readonly version: string;
  /** Undefined in a clone whose history does not reach back to it. */
  readonly open: typeof open | undefined;
  /** In which members are replaced, there and back. */
  readonly orders: readonly string[];
  /** Whether it supports users. Otherwise newer members reject the first one. */
  readonly hasUsers?: boolean;
}

export const first: Earlier = {
  version: '0.1.0',
  open: await releasedOpen('bbf8609'),
  orders: ['012', '021', '102', '120', '201', '210'],
};
export const second: Earlier = { version: '0.2.0', open: await releasedOpen('6679145'), orders: ['012', '210'] };

/** Version 0.9.0. Built on demand, because that takes 15 seconds on first use. */
export async function lastRelease(): Promise<Earlier> {
  const library = await releasedBuild('514571d9')?.load<{ open: typeof open }>('quorate');
  return { version: '0.9.0', open: library?.open, orders: ['012'], hasUsers: true };
}

/** `static`: every member lists all initial members. `self`: they find each other with `join`. */
export type Bootstrap = 'static' | 'self';

/** How the first user is refused while a member is missing, before the list of those. */
export const capable = 'etcdserver: not capable: all members must have kvd 0.3.0 or later;';
/** For what takes a moment, on a busy machine many. */
export const soon = { timeout: 30_000 };

type Version = 'old' | 'new';

/**
 * Writes that a member misses while it is replaced: so many that it needs a whole state, or only
 * those that go on all the time.
 */
type Absence = 'long' | 'short';
const longAbsenceWrites = 230;

/** Three members, each of either version. */
export class MixedCluster {
  /** Revisions of the writes that were acknowledged, by key. */
  readonly acknowledged: Map<string, number> = new Map();
  /** Keys of writes that were not: they may have happened. */
  readonly unknown: Set<string> = new Set();
  /** Versions of those between whom whole states went: `old to new`. */
  readonly statesSent: Set<string> = new Set();
  readonly #earlier: Earlier;
  readonly #directory: string;
  readonly #optionsOf: (at: number) => OpenOptions;
  #versions: Version[] = [];
  /** How often the directory of a member changed. */
  readonly #moves = [0, 0, 0];
  #members: Quorate[] = [];
  #writes = 0;

  /** In `directory`, which is there; `ports` are for the peers. */
  constructor(earlier: Earlier, directory: string, ports: readonly number[], bootstrap: Bootstrap = 'static') {
    this.#earlier = earlier;
    this.#directory = directory;
    const members = Object.fromEntries(ports.map((port, at) => [`m${at}`, `http://127.0.0.1:${port}`]));
    const tuning = {
      // A busy machine causes no election.
      heartbeatMs: 50,
      electionMs: 3_000,
      // A member that was away for long gets a snapshot, and then the later entries from the log.
      snapshotCount: 15,
      snapshotCatchUpEntries: 100,
      keptLogBytes: 0,
      backendBatchIntervalMs: 5,
      walSegmentBytes: 1024 * 1024,
      // Not a setting of embedded members, but passed on: a member whose history differs from the
      // others' does not start.
      initialCorruptCheck: true,
    };
    const urls = Object.values(members);
    this.#optionsOf = (at) => ({
      name: `m${at}`,
      dataDir: this.#directoryOf(at),
      cluster: bootstrap === 'static' ? { members } : { join: urls, bootstrapExpect: 3, listenPeerUrls: [urls[at]!] },
      tuning,
      listenClientUrls: ['http://127.0.0.1:0'],
      logger: this.#loggerOf(at),
    });
  }

  async start(versions: readonly Version[] = ['old', 'old', 'old']): Promise<void> {
    this.#versions = [...versions];
    this.#members = await Promise.all(versions.map((_, at) => this.#open(at)));
  }

  #open(at: number): Promise<Quorate> {
    return (this.#versions[at] === 'old' ? this.#earlier.open! : open)(this.#optionsOf(at));
  }

  /** The cluster ID and member ID that each member reports. */
  identities(): Promise<{ clusterId: bigint; memberId: bigint }[]> {
    return Promise.all(
      this.#members.map(async (member) => {
        const { clusterId, memberId } = (await member.kv.get('k')).header!;
        return { clusterId, memberId };
      }),
    );
  }

  /** Stops a member and starts it in another version. */
  async replace(at: number, version: Version, absence: Absence): Promise<void> {
    await this.#members[at]!.close();
    if (this.#versions[at] === 'old' && this.#earlier === first) this.#move(at);
    const missed = absence === 'long' ? longAbsenceWrites : 0;
    await Promise.all(Array.from({ length: missed }, () => this.#put((at + 1) % 3)));
    await this.#expectNoUsers([0, 1, 2].filter((other) => other !== at));
    this.#versions[at] = version;
    this.#members[at] = await this.#open(at);
    await tryAll(this.#members[at]!);
    await this.#expectNoUsers([0, 1, 2]);
  }

  /** While a member is old, running or not, the others refuse the first user. */
  async #expectNoUsers(running: readonly number[]): Promise<void> {
    if (this.#earlier.hasUsers === true || !this.#versions.includes('old')) return;
    const missing = `m\\d (has ${this.#earlier.version}|is not connected)`;
    const refusal = new RegExp(`^${capable} ${missing}(, ${missing})*$`);
    for (const at of running.filter((one) => this.#versions[one] === 'new')) {
      await expect.poll(() => refusalOf(this.#addUser(at)), soon).toMatch(refusal);
    }
  }

  #addUser(at: number): Promise<unknown> {
    return this.#members[at]!.auth.userAdd(`of m${at}`);
  }

  /** Adds a user through each member, and returns whom each of them lists. */
  async addUsers(): Promise<string[][]> {
    // The first one may not have met the member that was started last, and answers may be late.
    for (const at of [0, 1, 2]) {
      await expect.poll(() => refusalOf(this.#addUser(at)), soon).toMatch(/^none$|user name already exists/);
    }
    return Promise.all(this.#members.map(async (member) => (await member.auth.userList()).users));
  }

  /** Saves a backup of each member and restores it: each has all writes. */
  async expectBackups(): Promise<void> {
    const states = await Promise.all(
      this.#members.map(async (member, at) => {
        const file = join(this.#directory, `backup ${at}`);
        const dataDir = join(this.#directory, `restored ${at}`);
        for (const args of [['save'], ['restore', '--data-dir', dataDir]]) {
          const run = await runKvctlHere({ args: ['snapshot', ...args, file] }, `127.0.0.1:${member.clientPorts[0]}`);
          expect(run).toMatchObject({ code: 0, stderr: '' });
        }
        const restored = await open({ dataDir });
        const { kvs } = await restored.kv.get('k', { prefix: true });
        await restored.close();
        return { keys: keysOf(kvs) };
      }),
    );
    expectWhole(this, states);
  }

  #directoryOf(at: number): string {
    return join(this.#directory, `m${at}.${this.#moves[at]}`);
  }

  /**
   * Gives a member the copy of its directory. One of 0.1.0 that was closed while it was sent a
   * whole state goes on for a moment, and may remove the one that the next member in this process
   * received.
   */
  #move(at: number): void {
    const from = this.#directoryOf(at);
    this.#moves[at]!++;
    cpSync(from, this.#directoryOf(at), { recursive: true, filter: (path) => !basename(path).startsWith('db.next') });
  }

  /** Writes through all members in turn, also through one that closes, while `change` goes on. */
  async underWrites<T>(change: () => Promise<T>): Promise<T> {
    let isOver = false;
    const caller = async (at: number): Promise<void> => {
      for (let n = at; !isOver; n++) {
        await this.#put(n % 3);
        await sleep(20);
      }
    };
    const writes = Promise.all([0, 1, 2, 3].map(caller));
    try {
      return await change();
    } finally {
      isOver = true;
      await writes;
    }
  }

  async #put(at: number): Promise<void> {
    const key = `k${this.#writes++}`;
    try {
      const { header } = await this.#members[at]!.kv.put(key, 'v', {}, { timeoutMs: 2_000 });
      this.acknowledged.set(key, header!.revision);
    } catch {
      this.unknown.add(key);
    }
  }

  /** Deletes all keys in one revision: more than a member of this version changes at a time. */
  async clear(): Promise<void> {
    await this.#members[0]!.kv.delete('k', { prefix: true });
    this.acknowledged.clear();
    this.unknown.clear();
  }

  /** All keys of each member with their revisions, and the hash of its history, at one revision. */
  async #states(): Promise<{ keys: Map<string, number>; hash: number }[]> {
    const { revision } = (await this.#members[0]!.kv.get('k')).header!;
    return Promise.all(
      this.#members.map(async (member) => {
        const { kvs } = await member.kv.get('k', { prefix: true, revision });
        return { keys: keysOf(kvs), hash: (await member.rpc.maintenance.hashKV({ revision })).hash };
      }),
    );
  }

  /** All members have all writes, the same history, and soon the same store. */
  async expectEqual(): Promise<void> {
    const states = await this.#states();
    expectWhole(this, states);
    expect(new Set(states.map(({ hash }) => hash)).size).toBe(1);
    // Each removes what was compacted in its own time.
    const stored = async (): Promise<number> => {
      const answers = await Promise.all(this.#members.map((member) => member.rpc.maintenance.hash({})));
      return new Set(answers.map(({ hash }) => hash)).size;
    };
    await expect.poll(stored, { timeout: 60_000 }).toBe(1);
  }

  async close(): Promise<void> {
    await Promise.all(this.#members.map((member) => member.close()));
  }

  #loggerOf(at: number): Logger {
    const info: Logger['info'] = (message, facts) => {
      if (message !== 'received a snapshot') return;
      const from = this.#members.findIndex(({ memberId }) => memberId === BigInt(`0x${facts?.['from']}`));
      this.statesSent.add(`${this.#versions[from]} to ${this.#versions[at]}`);
    };
    const logger: Logger = { ...silentLogger, info, with: () => logger };
    return logger;
  }
}

/**
 * Calls any member for requests other than puts that go through the log, and for those that only a
 * leader can answer.
 */
async function tryAll({ kv, lease }: Quorate): Promise<void> {
  const { id } = await lease.grant(200);
  for (const key of ['leased', 'lent']) await kv.put(`other/${key}`, 'for a while', { lease: id });
  expect((await lease.timeToLive(id, { keys: true })).keys).toHaveLength(2);
  await kv.txn({ success: [op.put('other/txn', 'v'), op.delete('other/lent')] });
  await lease.revoke(id);
  const { header } = await kv.delete('other/', { prefix: true });
  await kv.compact(header!.revision - 10);
}

/** Every state has all writes that were acknowledged, and nothing that was not asked for. */
function expectWhole({ acknowledged, unknown }: MixedCluster, states: { keys: Map<string, number> }[]): void {
  for (const { keys } of states) {
    for (const key of unknown) keys.delete(key);
    expect(keys).toEqual(acknowledged);
  }
}

function keysOf(kvs: readonly KeyValue[]): Map<string, number> {
  return new Map(kvs.map(({ key, modRevision }) => [String(key), modRevision]));
}

/** Why a call failed. */
function refusalOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'none',
    (error: unknown) => (error as Error).message,
  );
}
