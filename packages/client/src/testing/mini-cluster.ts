/**
 * A minimal fake cluster for testing users of the client, with revisions, transactions, leases and watches. All
 * endpoints share one state. Writes can be made to fail before or after they are applied. Leases
 * expire only when a test ends them.
 */
import { SeededRandom } from '@quorate/base';
import {
  type Compare,
  CompareCompareResult,
  CompareCompareTarget,
  DeleteRangeRequest,
  DeleteRangeResponse,
  Event,
  EventEventType,
  KeyValue,
  KvError,
  kvService,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  leaseService,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
  RangeResponse,
  type RequestOp,
  ResponseHeader,
  ResponseOp,
  Status,
  TxnRequest,
  TxnResponse,
  watchService,
} from '@quorate/proto';
import { isRead } from '../calls/call-retry.ts';
import type { ClientOptions } from '../calls/client-options.ts';
import { Client } from '../client.ts';
import { RpcError } from '../common/errors.ts';
import { FakeNetwork, type FakeStream } from './fake-network.ts';
import { VirtualClock } from './virtual-clock.ts';
import { WatchMembers } from './watch-members.ts';

type Pairs = ReadonlyMap<string, KeyValue>;

/**
 * Fault injected into a write: none, or the connection breaks before or after the write takes
 * effect.
 */
export type Fault = 'none' | 'before' | 'after';

const text = (bytes: Buffer): string => bytes.toString('latin1');

export class MiniCluster {
  /** The Raft term that responses report. */
  term = 0;
  readonly clock: VirtualClock = new VirtualClock();
  readonly network: FakeNetwork;
  readonly watches: WatchMembers;
  /** Chooses the fault for each call other than a range. `isWrite` is false for a read-only transaction. */
  fault: (isWrite: boolean) => Fault = () => 'none';
  /** Called before every unary call is served. */
  beforeCall: (path: string) => void = () => {};
  onGrant: (lease: bigint, ttl: number) => void = () => {};
  /** Returns the remaining TTL of a lease in seconds. Tests that expire leases override it. */
  leftOf: (lease: bigint, ttl: number) => number = (_, ttl) => ttl;
  /** TTL in seconds by lease id. */
  readonly leases: Map<bigint, number> = new Map();
  compactRevision = 0;
  readonly #endpoints = ['a:1', 'b:1', 'c:1'];
  readonly #states: Pairs[] = [new Map(), new Map()];
  #draft: Map<string, KeyValue> = new Map();
  #events: Event[] = [];
  #nextLease = 0x100n;

  constructor() {
    this.network = new FakeNetwork(this.clock);
    for (const endpoint of this.#endpoints) this.network.behavior.set(endpoint, 'serves');
    this.watches = new WatchMembers(this.network);
    this.network.serveUnary = (endpoint, path, request) => this.#serve(endpoint, path, request);
    this.network.serveStream = (stream) => {
      if (stream.path === watchService.methods.watch.path) this.watches.serve(stream);
      else this.#keepAlive(stream);
    };
  }

  get revision(): number {
    return this.watches.revision;
  }

  /** The current keys and values. */
  get state(): Record<string, string> {
    return Object.fromEntries([...this.#now].map(([key, kv]) => [key, text(kv.value)]));
  }

  client(options: Partial<ClientOptions> = {}): Client {
    const { clock, network } = this;
    const random = new SeededRandom(1);
    return new Client({ endpoints: this.#endpoints, clock, random, transport: network.open, ...options });
  }

  put(key: string, value: string): void {
    this.#write(() => this.#put(PutRequest.create({ key: Buffer.from(key), value: Buffer.from(value) })));
  }

  /** Applies the operations as one transaction. */
  apply(ops: readonly RequestOp[]): void {
    this.#write(() => ops.map((one) => this.#op(one)));
  }

  /** Returns the sorted keys at a revision, even if it is compacted. */
  stateAt(revision: number): KeyValue[] {
    return [...this.#states[revision]!.values()].sort((a, b) => Buffer.compare(a.key, b.key));
  }

  /** Expires a lease and deletes its keys. */
  endLease(id: bigint): void {
    this.leases.delete(id);
    this.#write(() => {
      for (const [key, kv] of [...this.#draft]) if (kv.lease === id) this.#delete(key);
    });
  }

  /** Deletes all keys and their history. */
  wipe(): void {
    this.#states.splice(2);
    this.compactRevision = 0;
    this.watches.wipe();
  }

  /** Discards the revisions after `revision`. The watch streams break without the clients noticing. */
  rollBack(revision: number): void {
    this.#states.splice(revision + 1);
    this.watches.rollBack(revision);
    this.compactRevision = this.watches.compactRevision;
  }

  /**
   * Continues from `revision` as after a forced recovery: applies the writes that only the survivor had, raises the
   * revision above the old one, and compacts the history. The cluster ID and the leases stay.
   */
  recover(revision: number, survivorWrites: () => void = () => {}): void {
    const bumped = this.revision + 10;
    this.rollBack(revision);
    survivorWrites();
    while (this.revision < bumped) {
      this.#states[this.revision + 1] = this.#now;
      this.watches.commitEvents([]);
    }
    this.compact();
    this.watches.cut();
  }

  compact(revision: number = this.revision): void {
    this.compactRevision = Math.max(this.compactRevision, revision);
    this.watches.compactRevision = this.compactRevision;
  }

  get #now(): Pairs {
    return this.#states[this.revision]!;
  }

  #header(): ResponseHeader {
    return ResponseHeader.create({ clusterId: this.watches.clusterId, revision: this.revision, raftTerm: this.term });
  }

  #serve(endpoint: string, path: string, request: Buffer): Buffer {
    this.beforeCall(path);
    const { range, txn } = kvService.methods;
    const fault =
      path === range.path ? 'none' : this.fault(path !== txn.path || !isRead(txn, txn.request.decode(request)));
    const dropped = new RpcError({ status: Status.UNAVAILABLE, details: 'Connection dropped', endpoint, sent: true });
    if (fault === 'before') throw dropped;
    try {
      const response = this.#respond(path, request);
      if (fault === 'after') throw dropped;
      return response;
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      throw new RpcError({ status: error.status, details: error.message, endpoint, sent: true });
    }
  }

  #respond(path: string, bytes: Buffer): Buffer {
    const { range, put, deleteRange, txn } = kvService.methods;
    const { leaseGrant, leaseRevoke, leaseTimeToLive } = leaseService.methods;
    switch (path) {
      case range.path:
        return RangeResponse.encode(this.#range(RangeRequest.decode(bytes)));
      case put.path:
        return PutResponse.encode({
          ...this.#write(() => this.#put(PutRequest.decode(bytes))),
          header: this.#header(),
        });
      case deleteRange.path:
        return DeleteRangeResponse.encode({
          ...this.#write(() => this.#deleteRange(DeleteRangeRequest.decode(bytes))),
          header: this.#header(),
        });
      case txn.path: {
        const request = TxnRequest.decode(bytes);
        const response = this.#write(() => this.#txn(request));
        return TxnResponse.encode({ ...response, header: this.#header() });
      }
      case leaseGrant.path:
        return LeaseGrantResponse.encode(this.#grant(LeaseGrantRequest.decode(bytes)));
      case leaseRevoke.path: {
        const { id } = LeaseRevokeRequest.decode(bytes);
        if (!this.leases.has(id)) throw new KvError('leaseNotFound');
        this.endLease(id);
        return LeaseRevokeResponse.encode(LeaseRevokeResponse.create({ header: this.#header() }));
      }
      case leaseTimeToLive.path: {
        const { id } = LeaseTimeToLiveRequest.decode(bytes);
        const keys = [...this.#now].filter(([, kv]) => kv.lease === id).map(([key]) => Buffer.from(key, 'latin1'));
        const grantedTTL = this.leases.get(id) ?? 0;
        const ttl = grantedTTL === 0 ? -1 : this.leftOf(id, grantedTTL);
        return LeaseTimeToLiveResponse.encode({ header: this.#header(), id, ttl, grantedTTL, keys });
      }
      default:
        throw new KvError('unknownMethod');
    }
  }

  /** Commits the effects of `change`, if any, as one revision. */
  #write<T>(change: () => T): T {
    this.#draft = new Map(this.#now);
    this.#events = [];
    const result = change();
    if (this.#events.length > 0) {
      this.#states[this.revision + 1] = this.#draft;
      this.watches.commitEvents(this.#events);
    }
    return result;
  }

  #put({ key, value: written, lease: given, ignoreLease, ignoreValue, prevKv }: PutRequest): PutResponse {
    if (key.length === 0) throw new KvError('emptyKey');
    const old = this.#draft.get(text(key));
    const lease = ignoreLease ? (old?.lease ?? 0n) : given;
    const value = ignoreValue ? old!.value : written;
    if (lease !== 0n && !this.leases.has(lease)) throw new KvError('leaseNotFound');
    const modRevision = this.revision + 1;
    const kv = KeyValue.create({
      key,
      value,
      lease,
      modRevision,
      createRevision: old?.createRevision ?? modRevision,
      version: (old?.version ?? 0) + 1,
    });
    this.#draft.set(text(key), kv);
    this.#events.push(Event.create({ type: EventEventType.PUT, kv, prevKv: old }));
    return PutResponse.create({ prevKv: prevKv ? old : undefined });
  }

  #delete(key: string): void {
    const prevKv = this.#draft.get(key);
    this.#draft.delete(key);
    const kv = KeyValue.create({ key: Buffer.from(key, 'latin1'), modRevision: this.revision + 1 });
    this.#events.push(Event.create({ type: EventEventType.DELETE, kv, prevKv }));
  }

  #deleteRange({ key, rangeEnd, prevKv }: DeleteRangeRequest): DeleteRangeResponse {
    const gone = inRange(this.#draft, { key, rangeEnd });
    for (const kv of gone) this.#delete(text(kv.key));
    return DeleteRangeResponse.create({ deleted: gone.length, prevKvs: prevKv ? gone : [] });
  }

  #range(request: RangeRequest, pairs?: Pairs): RangeResponse {
    const { revision, sortTarget, sortOrder, limit, maxCreateRevision, keysOnly } = request;
    if (request.key.length === 0) throw new KvError('emptyKey');
    if (revision > this.revision) throw new KvError('futureRev');
    if (revision > 0 && revision < this.compactRevision) throw new KvError('compacted');
    let kvs = inRange(revision <= 0 ? (pairs ?? this.#now) : this.#states[revision]!, request);
    if (maxCreateRevision > 0) kvs = kvs.filter((kv) => kv.createRevision <= maxCreateRevision);
    if (sortTarget === RangeRequestSortTarget.CREATE) kvs.sort((a, b) => a.createRevision - b.createRevision);
    if (sortOrder === RangeRequestSortOrder.DESCEND) kvs.reverse();
    const count = kvs.length;
    kvs = kvs.filter((kv) => kv.modRevision >= request.minModRevision);
    const more = limit > 0 && kvs.length > limit;
    if (more) kvs = kvs.slice(0, limit);
    if (keysOnly) kvs = kvs.map((kv) => ({ ...kv, value: Buffer.alloc(0) }));
    return RangeResponse.create({ header: this.#header(), kvs, count, more });
  }

  #txn({ compare, success, failure }: TxnRequest): TxnResponse {
    const succeeded = compare.every((one) => this.#holds(one));
    const responses = (succeeded ? success : failure).map((one) => this.#op(one));
    return TxnResponse.create({ succeeded, responses });
  }

  #op({ requestRange, requestPut, requestDeleteRange, requestTxn }: RequestOp): ResponseOp {
    if (requestRange !== undefined) return ResponseOp.create({ responseRange: this.#range(requestRange, this.#draft) });
    if (requestPut !== undefined) return ResponseOp.create({ responsePut: this.#put(requestPut) });
    if (requestTxn !== undefined) return ResponseOp.create({ responseTxn: this.#txn(requestTxn) });
    return ResponseOp.create({ responseDeleteRange: this.#deleteRange(requestDeleteRange!) });
  }

  #holds(one: Compare): boolean {
    if (one.rangeEnd.length === 0) return this.#holdsFor(one, this.#draft.get(text(one.key)));
    const kvs = inRange(this.#draft, one);
    return kvs.length === 0 ? this.#holdsFor(one) : kvs.every((kv) => this.#holdsFor(one, kv));
  }

  #holdsFor(one: Compare, kv: KeyValue = KeyValue.create()): boolean {
    const { target, result } = one;
    if (target === CompareCompareTarget.LEASE) return kv.lease === one.lease;
    if (target === CompareCompareTarget.VALUE) {
      // As in etcd, a value comparison on a missing key is always false.
      if (kv.version === 0) return false;
      const order = Buffer.compare(kv.value, one.value!);
      if (result === CompareCompareResult.GREATER) return order > 0;
      if (result === CompareCompareResult.LESS) return order < 0;
      return (order === 0) === (result === CompareCompareResult.EQUAL);
    }
    const actual =
      target === CompareCompareTarget.CREATE
        ? kv.createRevision - (one.createRevision ?? 0)
        : target === CompareCompareTarget.MOD
          ? kv.modRevision - (one.modRevision ?? 0)
          : kv.version - (one.version ?? 0);
    if (result === CompareCompareResult.EQUAL) return actual === 0;
    if (result === CompareCompareResult.NOT_EQUAL) return actual !== 0;
    return result === CompareCompareResult.LESS ? actual < 0 : actual > 0;
  }

  #grant({ ttl, id }: LeaseGrantRequest): LeaseGrantResponse {
    if (this.leases.has(id)) throw new KvError('leaseExist');
    const given = id === 0n ? this.#nextLease++ : id;
    this.leases.set(given, ttl);
    this.onGrant(given, ttl);
    return LeaseGrantResponse.create({ header: this.#header(), id: given, ttl });
  }

  #keepAlive(stream: FakeStream): void {
    stream.onRequest = (bytes) => {
      const { id } = LeaseKeepAliveRequest.decode(bytes);
      const ttl = this.leases.get(id) ?? 0;
      stream.send(LeaseKeepAliveResponse.encode({ header: this.#header(), id, ttl }));
    };
  }
}

function inRange(pairs: Pairs, { key, rangeEnd }: { key: Buffer; rangeEnd: Buffer }): KeyValue[] {
  const [first, end] = [text(key), text(rangeEnd)];
  if (end === '') return pairs.has(first) ? [pairs.get(first)!] : [];
  const isInside = (name: string): boolean => name >= first && (end === '\0' || name < end);
  const inside = [...pairs].filter(([name]) => isInside(name)).sort(([a], [b]) => (a < b ? -1 : 1));
  return inside.map(([, kv]) => kv);
}
