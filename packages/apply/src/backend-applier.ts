/**
 * Applies committed requests to the state: puts, deletes, transactions, compactions, alarms, leases
 * and member attributes. An unknown request kind is fatal, because skipping it would make this
 * member diverge from those that apply it.
 */
import type { AuthRequests } from '@quorate/auth';
import { type Key, type LeaseId, noLease, type Steps, UnsupportedError } from '@quorate/base';
import type { WriteTxn } from '@quorate/mvcc';
import {
  type AlarmMember,
  type AlarmRequest,
  AlarmRequestAlarmAction,
  AlarmResponse,
  type CompactionRequest,
  type DeleteRangeRequest,
  type DowngradeInfoSet,
  type InternalRaftRequest,
  KvError,
  type LeaseCheckpointRequest,
  type LeaseGrantRequest,
  LeaseGrantResponse,
  type MemberAttributesSet,
  type PutRequest,
  type RangeRequest,
} from '@quorate/proto';
import {
  type AlarmTable,
  type Applier,
  type LeaseTable,
  messageOutcome,
  type Outcome,
  type ReplicatedStore,
  type Unfinished,
} from './applier.ts';
import type { MembershipStore } from './membership-store.ts';
import { rangeInSteps } from './range.ts';
import { ResponseLimit } from './response-limit.ts';
import { SlicedSort } from './sliced-sort.ts';
import { applyTxn } from './txn.ts';
import {
  checkLease,
  checkPrevious,
  executeDeleteRange,
  executePut,
  inLongWriteTxn,
  inWriteTxn,
  needsPrevious,
} from './write-ops.ts';

/** Number of keys that can be sorted in the time it takes to delete one. */
const sortedPerKey = 10;

/** The components of the replicated state. */
export interface ReplicatedState {
  readonly store: ReplicatedStore;
  readonly alarms: AlarmTable;
  readonly members: MembershipStore;
  readonly leases: LeaseTable;
}

/** All request kinds except the key-value ones and those that the outer appliers handle. */
type OtherRequests = Omit<
  Defined<InternalRaftRequest>,
  | 'header'
  | 'put'
  | 'txn'
  | 'deleteRange'
  | 'range'
  | 'authenticate'
  | keyof AuthRequests
  | 'requestId'
  | 'sessionOpen'
  | 'sessionExpiry'
>;
type Defined<T> = { [Name in keyof T]: NonNullable<T[Name]> };

export class BackendApplier implements Applier {
  readonly #state: ReplicatedState;
  readonly #store: ReplicatedStore;
  readonly #alarms: AlarmTable;
  readonly #members: MembershipStore;
  readonly #leases: LeaseTable;
  readonly #keysMax: number;
  readonly #others: readonly (readonly [keyof OtherRequests, (request: never) => Outcome | Unfinished])[];

  /**
   * Requests that may cover many keys run in steps of about `keysMax` keys. The default step takes
   * about 2 ms.
   */
  constructor(state: ReplicatedState, keysMax = 500) {
    this.#state = state;
    this.#store = state.store;
    this.#alarms = state.alarms;
    this.#members = state.members;
    this.#leases = state.leases;
    this.#keysMax = keysMax;
    const others: { readonly [Kind in keyof OtherRequests]: (request: OtherRequests[Kind]) => Outcome | Unfinished } = {
      compaction: (request) => this.#compaction(request),
      alarm: (request) => this.#alarm(request),
      leaseGrant: (request) => this.#leaseGrant(request),
      leaseRevoke: ({ id }) => begin(this.#leaseRevoke(id)),
      leaseCheckpoint: (request) => this.#leaseCheckpoint(request),
      memberAttributesSet: (request) => this.#memberAttributes(request),
      clusterVersionSet: ({ version }) => this.#clusterVersion(version),
      downgradeInfoSet: (request) => this.#downgrade(request),
    };
    this.#others = Object.entries(others) as never;
  }

  apply(request: InternalRaftRequest, responseBytesMax: number): Outcome | Unfinished {
    if (request.put !== undefined) return this.#put(request.put, responseBytesMax);
    if (request.txn !== undefined) {
      return begin(applyTxn(this.#state, request.txn, new ResponseLimit(responseBytesMax), this.#keysMax));
    }
    if (request.deleteRange !== undefined) return begin(this.#deleteRange(request.deleteRange, responseBytesMax));
    if (request.range !== undefined) return begin(this.#range(request.range, responseBytesMax));
    for (const [kind, handler] of this.#others) {
      const asked = request[kind];
      if (asked !== undefined) return handler(asked as never);
    }
    throw new UnsupportedError('a log entry with an unknown request type');
  }

  /** Applies a put, checking the lease before the key as etcd does. */
  #put(request: PutRequest, responseBytesMax: number): Outcome {
    mustHaveKey(request.key);
    if (request.lease !== noLease) checkLease(request, this.#leases);
    if (needsPrevious(request)) checkPrevious(request, this.#store.read());
    return inWriteTxn(this.#store, executePut, request, request.prevKv && responseBytesMax > 0);
  }

  *#deleteRange(request: DeleteRangeRequest, responseBytesMax: number): Steps<Outcome> {
    mustHaveKey(request.key);
    const keysMax = this.#keysMax;
    const limit = new ResponseLimit(responseBytesMax);
    const parts = yield* inLongWriteTxn(this.#store, (txn) => executeDeleteRange(txn, request, limit, keysMax));
    return limit.outcomeOf(parts);
  }

  *#range(request: RangeRequest, responseBytesMax: number): Steps<Outcome> {
    mustHaveKey(request.key);
    const limit = new ResponseLimit(responseBytesMax);
    return limit.outcomeOf(yield* rangeInSteps(this.#store.read(), request, this.#keysMax, limit));
  }

  /**
   * Compacts the store. Reads see the effect immediately, and `physical` resolves once the rows are
   * removed locally. Throws KvError compacted or futureRev.
   */
  #compaction(request: CompactionRequest): Outcome {
    const { done } = this.#store.compact(request.revision);
    return { op: 'compaction', revision: this.#store.currentRevision, physical: done };
  }

  /**
   * Applies an alarm request. As in etcd, GET also goes through the log. Raising an active alarm
   * returns it again. Disarming an inactive one, or raising or disarming NONE, returns no alarm. An
   * unknown action does nothing.
   */
  #alarm({ action, memberID, alarm }: AlarmRequest): Outcome {
    const alarms = this.#alarms;
    const revision = this.#store.currentRevision;
    if (action === AlarmRequestAlarmAction.GET) {
      return messageOutcome(revision, AlarmResponse, { alarms: alarms.list(alarm) });
    }
    let affected: AlarmMember | undefined;
    if (action === AlarmRequestAlarmAction.ACTIVATE) affected = alarms.activate(memberID, alarm);
    else if (action === AlarmRequestAlarmAction.DEACTIVATE) affected = alarms.deactivate(memberID, alarm);
    return messageOutcome(revision, AlarmResponse, { alarms: affected === undefined ? [] : [affected] });
  }

  /**
   * Grants a lease whose id and TTL were chosen before the proposal. Throws KvError
   * leaseTtlTooLarge or leaseExist.
   */
  #leaseGrant({ id, ttl }: LeaseGrantRequest): Outcome {
    this.#leases.grant(id, ttl);
    return messageOutcome(this.#store.currentRevision, LeaseGrantResponse, { id, ttl });
  }

  /**
   * Revokes a lease and deletes its keys in byte order in one revision. A lease without keys
   * creates no revision. Throws KvError leaseNotFound.
   */
  *#leaseRevoke(id: LeaseId): Steps<Outcome> {
    const keys = this.#leases.attachedTo(id);
    if (keys.length > 0) {
      const keysMax = this.#keysMax;
      const sorted = yield* inOrder(keys, keysMax);
      yield* inLongWriteTxn(this.#store, (txn) => deleteKeys(txn, sorted, keysMax));
    }
    this.#leases.revoke(id);
    return this.#done();
  }

  #leaseCheckpoint({ checkpoints }: LeaseCheckpointRequest): Outcome {
    for (const { id, remainingTTL } of checkpoints) this.#leases.checkpoint(id, remainingTTL);
    return this.#done();
  }

  /** Throws KvError memberNotFound. */
  #memberAttributes(request: MemberAttributesSet): Outcome {
    this.#members.setAttributes(request);
    return this.#done();
  }

  #clusterVersion(version: string): Outcome {
    this.#members.setClusterVersion(version);
    return this.#done();
  }

  #downgrade({ enabled, targetVersion }: DowngradeInfoSet): Outcome {
    this.#members.setDowngrade({ enabled, targetVersion });
    return this.#done();
  }

  #done(): Outcome {
    return { op: 'done', revision: this.#store.currentRevision };
  }
}

/** Rejects an empty key. The API layer already does, but one must never reach the index. */
function mustHaveKey(key: Buffer): void {
  if (key.length === 0) throw new KvError('emptyKey');
}

/** Runs the first step, which completes nearly all requests. */
function begin(steps: Steps<Outcome>): Outcome | Unfinished {
  const { done, value } = steps.next();
  return done === true ? value : { op: 'steps', steps };
}

function* deleteKeys(txn: WriteTxn, keys: Iterable<Key>, keysMax: number): Steps<void> {
  let step: Key[] = [];
  for (const key of keys) {
    if (step.push(key) < keysMax) continue;
    txn.deleteKeys(step);
    step = [];
    yield;
  }
  txn.deleteKeys(step);
}

/** Sorts keys in byte order, in steps. */
function* inOrder(keys: Key[], keysMax: number): Steps<Iterable<Key>> {
  if (keys.length <= keysMax) return keys.sort();
  const sort = new SlicedSort(keys.length, (a, b) => (keys[a]! < keys[b]! ? -1 : 1));
  while (!sort.step(sortedPerKey * keysMax)) yield;
  return pick(keys, sort.order);
}

function* pick(keys: readonly Key[], order: Uint32Array): Generator<Key, void> {
  for (const at of order) yield keys[at]!;
}
