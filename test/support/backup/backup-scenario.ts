/**
 * Helpers for backing up a cluster under load and checking that the backup matches the history at
 * its revision. Writers record every response. Each revision has one writer and no call fails, so
 * their records form the complete history.
 */

import { type KeyValue, PutRequest, services } from '@quorate/proto';
import { expect } from 'vitest';
import { runKvctlHere } from '../cli/kvctl.ts';
import type { RawClient } from '../clients/raw-client.ts';
import type { KvdCluster } from '../servers/kvd-process.ts';

/** The value and metadata of a key at a revision. */
type Version = Omit<KeyValue, 'key'>;

interface Change {
  readonly key: string;
  /** Undefined for a delete. */
  readonly value: string | undefined;
  readonly lease: bigint;
}

/** All changes made to a cluster, indexed by revision. */
export class History {
  readonly #changes = new Map<number, readonly Change[]>();

  get lastRevision(): number {
    return 1 + this.#changes.size;
  }

  note(revision: number, changes: readonly Change[]): void {
    expect(this.#changes.has(revision)).toBe(false);
    this.#changes.set(revision, changes);
  }

  /** Returns the sorted keys as of `revision`. Throws if any revision up to it was not recorded. */
  replay(revision: number): KeyValue[] {
    const state = new Map<string, Version>();
    for (let at = 2; at <= revision; at++) {
      const changes = this.#changes.get(at);
      if (changes === undefined) throw new Error(`no writer recorded revision ${at}`);
      for (const { key, value, lease } of changes) {
        const before = state.get(key);
        if (value === undefined) state.delete(key);
        else {
          const createRevision = before?.createRevision ?? at;
          const version = (before?.version ?? 0) + 1;
          state.set(key, { createRevision, modRevision: at, version, value: Buffer.from(value), lease });
        }
      }
    }
    return [...state].sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, kv]) => ({ key: Buffer.from(key), ...kv }));
  }
}

/** Runs one writer per client until stopped. */
export class Writers {
  readonly history: History;
  readonly #done: Promise<unknown>;
  #running = true;
  #calls = 0;

  constructor(clients: readonly RawClient[], history: History, name: string) {
    this.history = history;
    this.#done = Promise.all(clients.map((client, i) => this.#write(client, `${name}${i}`)));
  }

  /** Number of completed calls. */
  get calls(): number {
    return this.#calls;
  }

  /** Stops the writers. Rejects if any call failed. */
  async stop(): Promise<void> {
    this.#running = false;
    await this.#done;
  }

  async #write(client: RawClient, name: string): Promise<void> {
    for (let i = 0; this.#running; i++) {
      const key = `${name}/${i % 50}`;
      const value = `${i} `.padEnd(200, name);
      if (i % 9 === 8) {
        const { header, deleted } = await client.delete(key, 60_000);
        if (deleted > 0) this.history.note(header!.revision, [{ key, value: undefined, lease: 0n }]);
      } else if (i % 7 === 6) {
        const pair = [`${key}.a`, `${key}.b`];
        const { header } = await client.putAll(
          pair.map((one) => [one, value] as const),
          60_000,
        );
        this.history.note(
          header!.revision,
          pair.map((one) => ({ key: one, value, lease: 0n })),
        );
      } else {
        const { header } = await client.put(key, value, 60_000);
        this.history.note(header!.revision, [{ key, value, lease: 0n }]);
      }
      this.#calls++;
    }
  }
}

/** Puts a key with a lease and records it in the history. */
export async function putLeased(client: RawClient, history: History, key: string, lease: bigint): Promise<void> {
  const request = PutRequest.create({ key: Buffer.from(key), value: Buffer.from('leased'), lease });
  const { header } = await client.call(services.kv.methods.put, request);
  history.note(header!.revision, [{ key, value: 'leased', lease }]);
}

/** Runs kvctl in this process and returns its standard output. Rejects if the command fails. */
export async function kvctl(args: readonly string[], endpoint = '127.0.0.1:1'): Promise<string> {
  const { code, stdout, stderr } = await runKvctlHere({ args }, endpoint);
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: ${code}: ${stderr}`);
  return stdout;
}

/** Verifies a backup with `snapshot status` and returns its revision. */
export async function revisionOf(file: string): Promise<number> {
  const status = JSON.parse(await kvctl(['snapshot', 'status', file, '-w', 'json'])) as { revision: number };
  return status.revision;
}

/** The flags of a restore that keeps the revision and the history. */
export const keepHistory: readonly string[] = ['--bump-revision', '0'];

/** Restores a backup into the data directories of an unstarted cluster, then starts the cluster. */
export async function restoreCluster(file: string, cluster: KvdCluster, more: readonly string[] = []): Promise<void> {
  for (const { options } of cluster.members) {
    const { name, directory, peerPort, initialCluster } = options;
    const flags = ['--data-dir', directory, '--name', name, '--initial-cluster', initialCluster];
    const urls = ['--initial-advertise-peer-urls', `http://127.0.0.1:${peerPort}`];
    await kvctl(['snapshot', 'restore', file, ...flags, ...urls, ...more]);
  }
  for (const member of cluster.members) member.start();
  await cluster.healthy();
}

/**
 * Asserts that each restored member matches the history at `revision` and has the same hash as the
 * original cluster.
 */
export async function expectState(
  clients: readonly RawClient[],
  { history, revision, hash }: { history: History; revision: number; hash: number },
): Promise<void> {
  const expected = linesOf(history.replay(revision));
  for (const client of clients) {
    expect(linesOf(await client.everything(revision))).toEqual(expected);
    expect(await client.hashKv(revision)).toMatchObject({ hash });
  }
}

/** Formats each key and its metadata as one line, which is about 100 times faster to compare. */
function linesOf(kvs: readonly KeyValue[]): string[] {
  return kvs.map(({ key, createRevision, modRevision, version, value, lease }) =>
    [key.toString('latin1'), createRevision, modRevision, version, value.toString('latin1'), lease].join(' '),
  );
}
