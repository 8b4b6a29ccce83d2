/** A standalone replicated state machine on the memory backend, driven one entry at a time. */
import { AuthStore } from '@quorate/auth';
import { allBuckets, type Backend, buckets, MemoryBackendFactory } from '@quorate/backend';
import {
  type CrashPoints,
  type Key,
  type LeaseId,
  type MemberId,
  type Meter,
  noCrashPoints,
  silentLogger,
  silentMeter,
} from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { Store } from '@quorate/mvcc';
import {
  ConfState,
  type Entry,
  EntryType,
  encodeHeaderPrefix,
  InternalRaftRequest,
  KeyValue,
  KvError,
  RangeRequest,
  RangeResponse,
  RequestHeader,
} from '@quorate/proto';
import { AlarmStore } from '@quorate/quota';
import type { LeaseTable } from '../applier.ts';
import { ApplyLoop, type ApplySlice } from '../apply-loop.ts';
import { MembershipStore } from '../membership-store.ts';
import { rangeResponse } from '../range.ts';
import type { Applied, ApplyResult } from '../response.ts';
import { WriteSessions } from '../write-sessions.ts';

export interface TestStateMachineOptions {
  /** Holds the store, which is named `db`. Default: a new factory. */
  readonly stores?: MemoryBackendFactory;
  /** The store, if the caller has already opened it. */
  readonly backend?: Backend;
  readonly memberId?: MemberId;
  readonly crash?: CrashPoints;
  readonly leases?: readonly LeaseId[];
  /** Keys of each lease, in attach order. Default: none. */
  readonly leaseKeys?: readonly Key[];
  /** Default: no keys. */
  readonly keysOf?: (lease: LeaseId) => Iterable<Key>;
  /** Default: a no-op meter. */
  readonly meter?: Meter;
  /** Default: entries complete in one call, because the clock does not advance. */
  readonly slice?: ApplySlice;
  /** The limit for responses to local proposals. Default: none. */
  readonly responseBytesMax?: number;
}

/**
 * A fake lease table in which all leases share the same keys. It starts with a fixed set of leases
 * and records grants and revocations in the lease bucket.
 */
export class TestLeases implements LeaseTable {
  readonly #first: ReadonlySet<LeaseId>;
  readonly #backend: Backend;
  readonly #keys: readonly Key[];

  constructor(ids: readonly LeaseId[], backend: Backend, keys: readonly Key[] = []) {
    this.#first = new Set(ids);
    this.#backend = backend;
    this.#keys = keys;
  }

  has(lease: LeaseId): boolean {
    const row = this.#backend.get(buckets.lease, `${lease}`);
    return row === undefined ? this.#first.has(lease) : row.length > 0;
  }

  grant(lease: LeaseId): void {
    if (this.has(lease)) throw new KvError('leaseExist');
    this.#backend.put(buckets.lease, `${lease}`, Buffer.from([1]));
  }

  attachedTo(lease: LeaseId): Key[] {
    if (!this.has(lease)) throw new KvError('leaseNotFound');
    return [...this.#keys];
  }

  revoke(lease: LeaseId): void {
    this.#backend.put(buckets.lease, `${lease}`, Buffer.alloc(0));
  }

  checkpoint(): void {}
}

/** The response header prefix for tests: cluster 1, member 2, term 3. */
export const testPrefix: ReturnType<typeof encodeHeaderPrefix> = encodeHeaderPrefix({
  clusterId: 1n,
  memberId: 2n,
  raftTerm: 3,
});

/** A range request for all keys. */
const everything: RangeRequest = RangeRequest.create({ key: Buffer.from([0]), rangeEnd: Buffer.from([0]) });

export class TestStateMachine {
  readonly stores: MemoryBackendFactory;
  readonly backend: Backend;
  readonly store: Store;
  readonly alarms: AlarmStore;
  readonly members: MembershipStore;
  readonly loop: ApplyLoop;
  readonly clock: ManualClock;
  readonly fatals: unknown[];
  readonly auth: AuthStore;
  readonly sessions: WriteSessions;
  /** Recorded calls to the auth listener. */
  readonly logins: string[] = [];
  /** Results by request id. */
  readonly results: Map<number, ApplyResult> = new Map();
  /** Indexes of the configuration changes passed to Raft. */
  readonly confChanges: number[] = [];
  membersChangedCount = 0;
  #nextId = 1;

  private constructor(parts: {
    stores: MemoryBackendFactory;
    backend: Backend;
    store: Store;
    clock: ManualClock;
    fatals: unknown[];
    options: TestStateMachineOptions;
  }) {
    const { stores, backend, store, clock, fatals, options } = parts;
    this.stores = stores;
    this.backend = backend;
    this.store = store;
    this.clock = clock;
    this.fatals = fatals;
    this.alarms = AlarmStore.open(backend);
    this.members = MembershipStore.open(backend);
    const keysOf = (lease: LeaseId): Iterable<Key> => options.keysOf?.(lease) ?? [];
    this.auth = AuthStore.open({ backend, meter: silentMeter, keysOf });
    this.sessions = new WriteSessions(backend);
    this.loop = new ApplyLoop({
      memberId: options.memberId ?? 1n,
      backend,
      store,
      alarms: this.alarms,
      members: this.members,
      leases: new TestLeases(options.leases ?? [], backend, options.leaseKeys),
      auth: this.auth,
      sessions: this.sessions,
      authListener: {
        loggedIn: (user, token) => this.logins.push(`${user} ${token}`),
        loggedOut: (user = 'all') => this.logins.push(`-${user}`),
        narrowed: () => this.logins.push('narrowed'),
      },
      clock,
      meter: options.meter ?? silentMeter,
      crash: options.crash ?? noCrashPoints,
      slice: options.slice,
      hooks: {
        resolve: (id, result) => this.results.set(id, result),
        responseBytesMax: () => options.responseBytesMax ?? Number.POSITIVE_INFINITY,
        headerPrefix: () => testPrefix,
        applyConfChange: (entry) => {
          this.confChanges.push(entry.index);
          return ConfState.create({ voters: this.members.list().map((member) => member.id) });
        },
        membersChanged: () => this.membersChangedCount++,
      },
    });
  }

  static async open(options: TestStateMachineOptions = {}): Promise<TestStateMachine> {
    const { stores = new MemoryBackendFactory() } = options;
    const backend = options.backend ?? (await stores.open('db'));
    const clock = new ManualClock();
    const fatals: unknown[] = [];
    const opening = Store.open({
      backend,
      clock,
      logger: silentLogger,
      meter: silentMeter,
      crash: options.crash ?? noCrashPoints,
      leases: { leaseOf: () => 0n, attach: () => {}, detach: () => {}, attachments: () => [] },
      checksum: byteSum,
      compaction: { batchLimit: 2 },
      onFatal: (error) => fatals.push(error),
    });
    let opened: Store | undefined;
    opening.then(
      (store) => (opened = store),
      () => {},
    );
    for (let turn = 0; opened === undefined && turn < 1000; turn++) {
      clock.drain();
      await Promise.resolve();
    }
    return new TestStateMachine({ stores, backend, store: await opening, clock, fatals, options });
  }

  /** Opens what a restart would find if the process crashed now. This machine keeps running. */
  afterCrash(options: TestStateMachineOptions = {}): Promise<TestStateMachine> {
    return TestStateMachine.open({ ...options, stores: this.stores.durableCopy() });
  }

  /** Resolves once the staged rows are durable. */
  commit(): Promise<void> {
    return this.backend.commit().durable;
  }

  /** Builds the entry that follows the last applied one. */
  nextEntry(data: Buffer, type: number = EntryType.ENTRY_NORMAL): Entry {
    return { index: this.loop.appliedIndex + 1, term: Math.max(this.loop.appliedTerm, 1), type, data };
  }

  /** Applies a request as a local proposal and returns its result. */
  propose(fields: Partial<InternalRaftRequest>, caller: Partial<RequestHeader> = {}): ApplyResult {
    const id = this.#nextId++;
    const header = RequestHeader.create({ ...caller, id, proposer: 1n });
    this.loop.apply([this.nextEntry(InternalRaftRequest.encode(InternalRaftRequest.create({ header, ...fields })))]);
    return this.results.get(id)!;
  }

  /** Like {@link propose}, for requests that must succeed. */
  do(fields: Partial<InternalRaftRequest>): Applied {
    const result = this.propose(fields);
    if (result instanceof KvError) throw result;
    return result;
  }

  /** Lets background work finish. */
  settle(): void {
    this.clock.drain();
  }

  /** Returns the whole replicated state as text. */
  describe(): string {
    const { store, alarms, members, loop } = this;
    const { compactRevision, currentRevision } = store;
    const lines = [
      `index ${loop.appliedIndex} term ${loop.appliedTerm} voters ${loop.confState.voters.join()}`,
      `alarms ${alarms.list().map((alarm) => `${alarm.memberID}:${alarm.alarm}`)}`,
      `members ${members.list().map((member) => `${member.id}/${member.name}/${member.peerURLs}/${member.clientURLs}`)}`,
      `version ${members.clusterVersion} downgrade to ${members.downgrade.targetVersion}`,
      `revision ${currentRevision} compacted ${compactRevision}`,
    ];
    for (let revision = Math.max(1, compactRevision); revision <= currentRevision; revision++) {
      const { kvs } = RangeResponse.decode(rangeResponse(store.read(), { ...everything, revision }, testPrefix));
      lines.push(`@${revision} ${kvs.map((kv) => KeyValue.encode(kv).toString('hex')).join()}`);
    }
    return lines.join('\n');
  }
}

export function emptyBackend(): Promise<Backend> {
  return new MemoryBackendFactory().open('db');
}

/** Returns every row, including staged ones, as text. */
export function dump(backend: Backend): string {
  const lines = allBuckets.flatMap((bucket) =>
    backend
      .range(bucket, { from: '' })
      .map(({ key, value }) => `${bucket.name} ${Buffer.from(key, 'latin1').toString('hex')} ${value.toString('hex')}`),
  );
  return lines.join('\n');
}

/** A simple checksum for tests. */
function byteSum(bytes: Uint8Array, seed: number): number {
  let sum = seed;
  for (const byte of bytes) sum = (Math.imul(sum, 31) + byte) | 0;
  return sum;
}
