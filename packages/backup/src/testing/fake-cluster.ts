/**
 * An in-memory cluster that keeps every past state. It supports transactions, leases, compactions
 * and restores, and serves the recorder's requests immediately and in order.
 */

import {
  CompactedError,
  type GetOptions,
  type ResponseWithHeader,
  type Watcher,
  type WatchOptions,
  type WatchUpdate,
} from '@quorate/client';
import { Mailbox } from '@quorate/client/internal';
import { encodeMark, rowKey } from '@quorate/mvcc';
import {
  Event,
  EventEventType,
  encodeKeyValue,
  KeyValue,
  KvError,
  LeaseRecord,
  LeaseTimeToLiveResponse,
  RangeResponse,
  type RequestOp,
  ResponseHeader,
  SnapshotResponse,
  TxnResponse,
} from '@quorate/proto';
import { PagePacker, SnapshotWriter } from '@quorate/snapshot';
import { type Change, isDelete } from '../continuous/change-format.ts';
import type { RestoredCluster } from '../continuous/restore-keys.ts';
import type { SourceCluster } from '../continuous/source-cluster.ts';

export interface Write {
  readonly key: string;
  /** Undefined deletes the key. */
  readonly value: string | undefined;
  readonly lease?: bigint | undefined;
}

interface OpenWatch {
  readonly mailbox: Mailbox<WatchUpdate>;
  readonly shouldResume: (() => boolean) | undefined;
  nextRevision: number;
  /** Its stream broke, and the client has not noticed yet. */
  isCut: boolean;
}

type State = ReadonlyMap<string, KeyValue>;

const blobBytes = 4_000;

export class FakeCluster implements SourceCluster {
  readonly endpoints: readonly string[] = ['a:1', 'b:1'];
  clusterId = 0xabcn;
  /** Granted TTLs in seconds. */
  readonly leases: Map<bigint, number> = new Map();
  readonly users: Map<string, string> = new Map();
  compactRevision = 0;
  /** Called before each client transaction. */
  onTxn: () => void = () => undefined;
  /** Endpoints that are down. */
  readonly dead: Set<string> = new Set();
  /** States by revision. A cluster starts at revision 1. */
  #states: State[] = [new Map(), new Map()];
  #changes: Change[][] = [[], []];
  readonly #watches = new Set<OpenWatch>();
  #holdsEvents = false;

  get revision(): number {
    return this.#states.length - 1;
  }

  /** The sorted keys at a revision, even if it is compacted. */
  stateAt(revision: number): KeyValue[] {
    return [...this.#states[revision]!.values()].sort((a, b) => Buffer.compare(a.key, b.key));
  }

  /** Applies one transaction. Deleting a missing key is a no-op. */
  write(writes: readonly Write[]): void {
    const before = this.#states.at(-1)!;
    const revision = this.revision + 1;
    const state = new Map(before);
    const changes: Change[] = [];
    for (const { key, value, lease = 0n } of writes) {
      const old = before.get(key);
      if (state.get(key) !== old) continue;
      if (value === undefined) {
        if (old === undefined) continue;
        state.delete(key);
        const kv = KeyValue.create({ key: Buffer.from(key), modRevision: revision });
        changes.push({ ...Event.create({ type: EventEventType.DELETE, kv }), kv });
      } else {
        const { createRevision, version } = old ?? { createRevision: revision, version: 0 };
        const rest = { createRevision, modRevision: revision, version: version + 1, lease };
        const kv = KeyValue.create({ key: Buffer.from(key), value: Buffer.from(value), ...rest });
        state.set(key, kv);
        changes.push({ ...Event.create({ kv }), kv });
      }
    }
    if (changes.length === 0) return;
    this.#states.push(state);
    this.#changes.push(changes);
    this.#deliver();
  }

  /** Revokes a lease, and deletes its keys. */
  revoke(lease: bigint): void {
    this.leases.delete(lease);
    const keys = this.stateAt(this.revision).filter((kv) => kv.lease === lease);
    this.write(keys.map(({ key }) => ({ key: key.toString(), value: undefined })));
  }

  compact(revision: number): void {
    this.compactRevision = Math.max(this.compactRevision, revision);
  }

  /**
   * Rolls back to `revision` and keeps the cluster ID; 1 is a wipe. Open watches go silent until
   * {@link reconnect}. Unless `keepsHistory`, earlier revisions are compacted.
   */
  restore(revision: number, keepsHistory = false): void {
    this.#states = this.#states.slice(0, revision + 1);
    this.#changes = this.#changes.slice(0, revision + 1);
    this.compactRevision = keepsHistory ? Math.min(this.compactRevision, revision) : revision;
    this.cutStreams();
  }

  /** Breaks the streams of all watches without telling the client. */
  cutStreams(): void {
    for (const watch of this.#watches) watch.isCut = true;
  }

  /** The client notices its broken streams, and resumes each watch that allows it. */
  reconnect(): void {
    for (const watch of this.#watches) {
      if (!watch.isCut) continue;
      watch.isCut = false;
      if (watch.shouldResume?.() !== false) continue;
      this.#watches.delete(watch);
      watch.mailbox.end();
    }
    this.#deliver();
  }

  /** Forgets the watches of a client that has died. */
  dropWatches(): void {
    this.#watches.clear();
  }

  /** Makes watches lag behind while their streams stay intact. */
  holdEvents(holds: boolean): void {
    this.#holdsEvents = holds;
    this.#deliver();
  }

  /** No member sees a leader for a moment, which fails all watches. */
  loseLeader(): void {
    for (const { mailbox, shouldResume } of this.#watches) {
      shouldResume?.();
      mailbox.fail(new KvError('noLeader'));
    }
    this.#watches.clear();
  }

  readonly kv: RestoredCluster['kv'] = {
    get: (key, options: GetOptions = {}, call = {}) => {
      if (this.dead.has(call.endpoint ?? '')) return Promise.reject(new KvError('stopped'));
      const { prefix = false, limit = 0, end } = options;
      const revision = options.revision || this.revision;
      if (revision > this.revision) return Promise.reject(new KvError('futureRev'));
      if (revision < this.compactRevision) return Promise.reject(new KvError('compacted'));
      const text = key.toString();
      // Paging through all keys is the only use of `end`.
      const isInRange = ({ key: name }: KeyValue): boolean =>
        prefix ? name.toString().startsWith(text) : name.toString() >= text;
      const single = this.#states[revision]!.get(text);
      const found = prefix || end !== undefined ? this.stateAt(revision).filter(isInRange) : single ? [single] : [];
      const kvs = limit === 0 ? found : found.slice(0, limit);
      return Promise.resolve(
        RangeResponse.create({
          header: this.#header(),
          kvs,
          more: kvs.length < found.length,
        }) as ResponseWithHeader<RangeResponse>,
      );
    },
    txn: ({ compare = [], success = [] }) => {
      this.onTxn();
      const state = this.#states.at(-1)!;
      const succeeded = compare.every(({ key, modRevision }) => {
        return (state.get(key.toString())?.modRevision ?? 0) === modRevision;
      });
      if (succeeded) this.write(success.map(writeOf));
      return Promise.resolve(
        TxnResponse.create({ header: this.#header(), succeeded }) as ResponseWithHeader<TxnResponse>,
      );
    },
  };

  readonly lease: SourceCluster['lease'] = {
    timeToLive: (id) => {
      const grantedTTL = this.leases.get(BigInt(id)) ?? 0;
      const response = { header: this.#header(), id: BigInt(id), grantedTTL, ttl: grantedTTL || -1 };
      return Promise.resolve(LeaseTimeToLiveResponse.create(response) as ResponseWithHeader<LeaseTimeToLiveResponse>);
    },
  };

  readonly maintenance: SourceCluster['maintenance'] = {
    snapshot: () => this.#snapshot(),
  };

  readonly watch: SourceCluster['watch'] = (key, { startRevision, shouldResume, signal }: WatchOptions = {}) => {
    signal?.throwIfAborted();
    // All watches share one stream, so the create request reveals that it is broken.
    this.reconnect();
    const mailbox: Mailbox<WatchUpdate> = new Mailbox({ onLeave: () => this.#watches.delete(watch) });
    const watch = { mailbox, shouldResume, nextRevision: startRevision ?? this.revision + 1, isCut: false };
    const abort = (): void => {
      this.#watches.delete(watch);
      mailbox.abort(signal?.reason);
    };
    signal?.addEventListener('abort', abort, { once: true });
    // Only a watch of all keys gets events.
    if (key === '') this.#watches.add(watch);
    this.#deliver();
    const cancel = (): void => {
      signal?.removeEventListener('abort', abort);
      void mailbox.return();
    };
    return Object.assign(mailbox, {
      created: Promise.resolve(this.#header()),
      requestProgress: () => mailbox.push({ kind: 'progress', header: this.#header() }),
      cancel,
      [Symbol.asyncDispose]: async () => cancel(),
    }) satisfies Watcher;
  };

  #deliver(): void {
    for (const watch of this.#watches) {
      if (watch.isCut || this.#holdsEvents) continue;
      if (watch.nextRevision < this.compactRevision) watch.mailbox.fail(new CompactedError(this.compactRevision));
      for (; watch.nextRevision <= this.revision; watch.nextRevision++) {
        // Like etcd before 3.4.34 and 3.5.16, it loses the deletes of the compacted revision.
        const keepsDeletes = watch.nextRevision > this.compactRevision;
        const events = this.#changes[watch.nextRevision]!.filter((change) => keepsDeletes || !isDelete(change));
        if (events.length > 0) watch.mailbox.push({ kind: 'events', header: this.#header(), events });
      }
    }
  }

  #header(): ResponseHeader {
    return ResponseHeader.create({ clusterId: this.clusterId, revision: this.revision });
  }

  async *#snapshot(): AsyncGenerator<SnapshotResponse, void, undefined> {
    const rows = this.#rows();
    const packer = new PagePacker();
    for (const [bucket, own] of rows) {
      packer.beginBucket(bucket);
      for (const [key, value] of own) packer.add(key, value.length);
    }
    const writer = new SnapshotWriter(packer.finish());
    for (const [bucket, own] of rows) {
      writer.beginBucket(bucket);
      for (const [key, value] of own) writer.add(key, value);
    }
    writer.finish();
    const file = Buffer.concat(writer.take());
    for (let at = 0; at < file.length; at += blobBytes) {
      yield SnapshotResponse.create({ blob: file.subarray(at, at + blobBytes) });
    }
    yield SnapshotResponse.create({ blob: writer.trailer() });
  }

  /** The sorted buckets and rows of etcd's store. */
  #rows(): [bucket: string, rows: [key: string, value: Buffer][]][] {
    const kept = new Set(this.#states[this.compactRevision]?.values());
    const versions = this.#changes.flat().filter(({ kv }) => kv.modRevision > this.compactRevision || kept.has(kv));
    const subs = new Map<number, number>();
    const keys = versions.map(({ type, kv }): [string, Buffer] => {
      const sub = subs.get(kv.modRevision) ?? 0;
      subs.set(kv.modRevision, sub + 1);
      const record = encodeKeyValue({ ...kv, key: kv.key.toString('latin1') });
      return [rowKey(kv.modRevision, sub, type === EventEventType.DELETE), record];
    });
    const leases = [...this.leases].map(([id, ttl]): [string, Buffer] => {
      const key = Buffer.alloc(8);
      key.writeBigUInt64BE(id);
      return [key.toString('latin1'), LeaseRecord.encode(LeaseRecord.create({ id, ttl }))];
    });
    const mark = encodeMark(this.compactRevision);
    return [
      ['authUsers', [...this.users].sort().map(([name, value]) => [name, Buffer.from(value)])],
      ['key', keys],
      ['lease', leases.sort(([a], [b]) => (a < b ? -1 : 1))],
      ['meta', [['finishedCompactRev', mark]]],
    ];
  }
}

function writeOf({ requestPut, requestDeleteRange }: RequestOp): Write {
  if (requestPut === undefined) return { key: requestDeleteRange!.key.toString(), value: undefined };
  const { key, value, lease } = requestPut;
  return { key: key.toString(), value: value.toString(), lease };
}
