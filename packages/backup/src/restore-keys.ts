/**
 * Puts the keys of a prefix back to what they were, in the running cluster (`backup restore-keys`).
 * Nobody's later work is lost by that: keys that were written since are left alone unless they are
 * to be overwritten, and each write has the condition that its key is still as it was found.
 */
import type { Key, LeaseId } from '@quorate/base';
import { type Client, compare, op } from '@quorate/client';
import { KeyValue, type RequestOp, type TxnRequest } from '@quorate/proto';
import { clusterKeys } from './cluster-keys.ts';
import { hashOf, KeyTable } from './key-table.ts';
import type { StateAt } from './state-at.ts';
import type { Version } from './version.ts';

export interface RestoreKeysOptions {
  readonly cluster: RestoredCluster;
  /** Opened with `prefix`. */
  readonly state: StateAt;
  readonly prefix: Key;
  /** Also keys that were written since, and deletes those that are new. */
  readonly overwrites: boolean;
  /** False: only finds out what would change. */
  readonly writes: boolean;
}

export interface RestoredCluster {
  readonly kv: Pick<Client['kv'], 'get' | 'txn'>;
  readonly lease: Pick<Client['lease'], 'timeToLive'>;
}

/** Some keys of a kind, and how many there are. */
export interface KeyGroup {
  readonly count: number;
  readonly examples: readonly Key[];
}

export interface RestoredKeys {
  /** Were deleted, and are put back. */
  readonly deleted: KeyGroup;
  /** Have been written since. */
  readonly changed: KeyGroup;
  /** Did not exist then. */
  readonly added: KeyGroup;
  /** Belonged to a lease that has ended: without it they would stay for ever. */
  readonly expired: KeyGroup;
  /** Have the same value as then. */
  readonly unchanged: number;
  /** Were written by somebody else while this ran, and are left as they are. */
  readonly missed: KeyGroup;
}

const examplesMax = 10;
/** Below every limit of etcd for a transaction. */
const opsMax = 100;
const bytesMax = 512 * 1024;

class Group implements KeyGroup {
  count = 0;
  readonly examples: Key[] = [];

  add(key: Key): void {
    this.count++;
    if (this.examples.length < examplesMax) this.examples.push(key);
  }
}

/**
 * Finds out what has become of the keys, and writes them if it should. Rejects with BackupError
 * when the backup is damaged, and as calls do; what was written by then stays.
 */
export async function restoreKeys(options: RestoreKeysOptions): Promise<RestoredKeys> {
  return new KeyRestore(options).run();
}

class KeyRestore {
  readonly #options: RestoreKeysOptions;
  readonly #state: StateAt;
  readonly #writer: ConditionalWriter;
  readonly #leases: LiveLeases;
  /** Revisions of the keys that exist now, and hashes of their values. */
  readonly #revisions = new KeyTable();
  readonly #values = new KeyTable();
  readonly #deleted = new Group();
  readonly #changed = new Group();
  readonly #added = new Group();
  readonly #expired = new Group();
  #unchanged = 0;

  constructor(options: RestoreKeysOptions) {
    this.#options = options;
    this.#state = options.state;
    this.#writer = new ConditionalWriter(options);
    this.#leases = new LiveLeases(options.cluster);
  }

  async run(): Promise<RestoredKeys> {
    const { cluster, prefix } = this.#options;
    const range = { prefix: Buffer.from(prefix, 'latin1'), revision: 0 };
    for await (const kvs of clusterKeys(cluster, range)) for (const kv of kvs) await this.#seeCurrent(kv);
    for await (const versions of this.#state.versions()) for (const version of versions) await this.#restore(version);
    await this.#writer.flush();
    return {
      deleted: this.#deleted,
      changed: this.#changed,
      added: this.#added,
      expired: this.#expired,
      unchanged: this.#unchanged,
      missed: this.#writer.missed,
    };
  }

  async #seeCurrent({ key: name, value, modRevision }: KeyValue): Promise<void> {
    const key = name.toString('latin1');
    this.#revisions.set(key, modRevision);
    this.#values.set(key, hashOf(value));
    if (this.#state.has(key)) return;
    this.#added.add(key);
    if (!this.#options.overwrites) return;
    await this.#writer.write({ key, modRevision, change: op.delete(name), sizeBytes: name.length });
  }

  async #restore({ key, record }: Version): Promise<void> {
    const { key: name, value, lease } = KeyValue.decode(record);
    const modRevision = this.#revisions.get(key) ?? 0;
    const isChanged = modRevision > 0;
    if (this.#values.get(key) === hashOf(value)) {
      this.#unchanged++;
    } else if (isChanged && !this.#options.overwrites) {
      this.#changed.add(key);
    } else if (!(await this.#leases.isLive(lease))) {
      this.#expired.add(key);
    } else {
      (isChanged ? this.#changed : this.#deleted).add(key);
      await this.#writer.write({ key, modRevision, change: op.put(name, value, { lease }), sizeBytes: record.length });
    }
  }
}

interface ConditionalWrite {
  readonly key: Key;
  /** Of the key as it was found; 0: it does not exist. */
  readonly modRevision: number;
  readonly change: RequestOp;
  readonly sizeBytes: number;
}

/** Many writes in one transaction; when one of them has to fail, each in one of its own. */
class ConditionalWriter {
  readonly missed = new Group();
  readonly #cluster: RestoredCluster;
  readonly #isDry: boolean;
  #waiting: ConditionalWrite[] = [];
  #sizeBytes = 0;

  constructor({ cluster, writes }: RestoreKeysOptions) {
    this.#cluster = cluster;
    this.#isDry = !writes;
  }

  async write(write: ConditionalWrite): Promise<void> {
    if (this.#isDry) return;
    if (this.#waiting.length >= opsMax || this.#sizeBytes + write.sizeBytes > bytesMax) await this.flush();
    this.#waiting.push(write);
    this.#sizeBytes += write.sizeBytes;
  }

  async flush(): Promise<void> {
    const writes = this.#waiting;
    this.#waiting = [];
    this.#sizeBytes = 0;
    if (writes.length === 0 || (await this.#commit(writes))) return;
    for (const write of writes) if (!(await this.#commit([write]))) this.missed.add(write.key);
  }

  async #commit(writes: readonly ConditionalWrite[]): Promise<boolean> {
    const request: Partial<TxnRequest> = {
      compare: writes.map(({ key, modRevision }) => compare.modRevision(Buffer.from(key, 'latin1'), '=', modRevision)),
      success: writes.map(({ change }) => change),
    };
    return (await this.#cluster.kv.txn(request)).succeeded;
  }
}

/** Asks once for each lease. */
class LiveLeases {
  readonly #cluster: RestoredCluster;
  readonly #known = new Map<LeaseId, boolean>();

  constructor(cluster: RestoredCluster) {
    this.#cluster = cluster;
  }

  /** True for no lease, too: nothing ends the key then. */
  async isLive(lease: LeaseId): Promise<boolean> {
    if (lease === 0n) return true;
    let isLive = this.#known.get(lease);
    if (isLive === undefined) {
      isLive = (await this.#cluster.lease.timeToLive(lease)).ttl > 0;
      this.#known.set(lease, isLive);
    }
    return isLive;
  }
}
