/**
 * Applies committed entries to the state machine exactly once, in order and atomically. Every
 * entry, whatever its kind and outcome, advances the consistent index by one in the same backend
 * commit as its changes. The index is staged once per call, and commits requested during a call
 * wait until it returns.
 *
 * An entry that changes many keys is applied over several calls of a few milliseconds each. It
 * stages nothing before its last step, so concurrent reads, commits, snapshots and compactions see
 * the previous state.
 *
 * Each entry goes through the steps below. A crash between any two loses either the whole entry or
 * none of it, and a lost entry is reapplied on restart.
 *
 * | step | crash point after it |
 * |---|---|
 * | skip entries covered by the consistent index | applyBeforeEntry |
 * | decode, run guards, change the state | applyAfterDataBeforeIndex |
 * | advance the consistent index | applyAfterEntry |
 * | encode the response if the caller is local | applyBeforeRespond |
 * | respond to the caller | applyBetweenEntries |
 *
 * A rejection (KvError) is a normal outcome. Any other error is fatal and stops all further
 * commits: either the state can no longer be trusted or, for UnsupportedError, this version is too
 * old for the entry.
 */
import type { AuthStore } from '@quorate/auth';
import type { Backend } from '@quorate/backend';
import {
  type Clock,
  CorruptionError,
  type CrashPoints,
  FatalError,
  type MemberId,
  type Meter,
  UnsupportedError,
} from '@quorate/base';
import {
  type ConfState,
  DecodeError,
  decodeWhole,
  type Entry,
  EntryType,
  type HeaderPrefix,
  InternalRaftRequest,
  KvError,
  type LogHistory,
  UnknownFieldError,
} from '@quorate/proto';
import { AlarmGuard } from './alarm-guard.ts';
import { AppliedHistory } from './applied-history.ts';
import type { AlarmTable, LeaseTable, Outcome, ReplicatedStore, Unfinished } from './applier.ts';
import { AuthApplier, type AuthApplierOptions, type AuthListener } from './auth-applier.ts';
import { BackendApplier, type ReplicatedState } from './backend-applier.ts';
import { ConsistentIndex } from './consistent-index.ts';
import { Deduplicator, type DeduplicatorOptions } from './deduplicator.ts';
import { changeOriginOf, membershipChangeOf } from './membership-change.ts';
import type { MembershipStore } from './membership-store.ts';
import { MeteredApplier } from './metered-applier.ts';
import { type ApplyResult, encodeOutcome, oversizedResult, resultBytesOf } from './response.ts';
import type { WriteSessions } from './write-sessions.ts';

/** Callbacks from the apply loop to the rest of the server. */
export interface ApplyHooks {
  /**
   * Delivers the result of the local proposal `requestId`. Also called for entries replayed after a
   * restart, whose callers are gone. `nowMs` is the latest clock reading, if one was taken.
   */
  resolve(requestId: number, result: ApplyResult, nowMs?: number): void;
  /**
   * Returns the size of the largest response to build for the local proposal `requestId`, or 0 if
   * no caller is waiting for it. Not called for a put that returns only a header.
   */
  responseBytesMax(requestId: number): number;
  /** Returns the response header fields other than the revision. Called for every response. */
  headerPrefix(): HeaderPrefix;
  /** Passes an accepted configuration change to Raft and returns the new configuration. */
  applyConfChange(entry: Entry): ConfState;
  /** Called when the member list or a member's attributes change. */
  membersChanged(): void;
}

export interface ApplyLoopOptions {
  /** Id of the local member, used to recognize its own proposals. */
  readonly memberId: MemberId;
  /** The backend shared by all parts of the state. */
  readonly backend: Backend;
  readonly store: ReplicatedStore;
  readonly alarms: AlarmTable;
  readonly members: MembershipStore;
  readonly leases: LeaseTable;
  readonly auth: AuthStore;
  readonly sessions: WriteSessions;
  readonly authListener?: AuthListener | undefined;
  /** Used only to measure durations. Applied state never depends on it. */
  readonly clock: Clock;
  readonly meter: Meter;
  readonly crash: CrashPoints;
  readonly hooks: ApplyHooks;
  readonly slice?: ApplySlice | undefined;
}

/** Time slicing for long entries. It does not affect results. */
export interface ApplySlice {
  /**
   * Time budget of one {@link ApplyLoop.apply} call for a long entry, or 0 for a single step.
   * Default 4.
   */
  readonly ms: number;
  /** Approximate number of keys per step. Default 500. */
  readonly keys: number;
}

/**
 * One {@link ApplyLoop.apply} call stops between entries once it has staged this much, so that its
 * caller can wait for a commit. Small entries can stage a lot, as when many leases expire together.
 */
const callRowsMax = 10_000;
const callBytesMax = 8 * 1024 * 1024;

/** An entry that is being applied. */
interface OpenEntry {
  readonly entry: Entry;
  readonly request: InternalRaftRequest;
  /** Whether the request was proposed by the local member. */
  readonly hasCaller: boolean;
  readonly steps: Unfinished['steps'];
}

export class ApplyLoop {
  readonly #memberId: MemberId;
  readonly #backend: Backend;
  readonly #index: ConsistentIndex;
  readonly #history: AppliedHistory;
  readonly #chain: MeteredApplier;
  readonly #members: MembershipStore;
  readonly #store: ReplicatedStore;
  readonly #crash: CrashPoints;
  readonly #hooks: ApplyHooks;
  readonly #clock: Clock;
  readonly #sliceMs: number;
  /** The partially applied entry that the next call resumes. */
  #open: OpenEntry | undefined;
  /** The response limit of the entry being applied, and the store's revision before it. */
  #responseBytesMax = 0;
  #revisionBefore = 0;

  /** Resumes from the backend's consistent index. Throws CorruptionError if it is invalid. */
  constructor(options: ApplyLoopOptions) {
    const { memberId, backend, store, alarms, members, leases, clock, meter, crash, hooks, slice } = options;
    this.#memberId = memberId;
    this.#backend = backend;
    this.#index = new ConsistentIndex(backend);
    this.#history = new AppliedHistory(backend, this.#index);
    const entryIndex = (): number => this.#index.index + 1;
    const { auth, sessions, authListener: listener } = options;
    const state = { store, alarms, members, leases, auth, sessions, listener, entryIndex };
    this.#chain = buildApplyChain(state, clock, meter, slice?.keys);
    this.#clock = clock;
    this.#sliceMs = slice?.ms ?? 4;
    this.#members = members;
    this.#store = store;
    this.#crash = crash;
    this.#hooks = hooks;
  }

  /** Index of the last entry applied. */
  get appliedIndex(): number {
    return this.#index.index;
  }

  /** Term of the last entry applied. */
  get appliedTerm(): number {
    return this.#index.term;
  }

  /** The history of the log up to the last entry applied. */
  get appliedHistory(): LogHistory {
    const { index } = this.#index;
    return { runs: [...this.#history.runs], lastIndex: index, commitIndex: index };
  }

  /** Whether an entry is partially applied and the next call to {@link apply} resumes it. */
  get isWithinEntry(): boolean {
    return this.#open !== undefined;
  }

  /** The cluster configuration as of the last applied entry. */
  get confState(): ConfState {
    return this.#index.confState;
  }

  /**
   * Applies committed entries, skipping those covered by the consistent index. The rest must follow
   * it without a gap. Returns false if it stopped early, within a long entry or after staging many
   * rows; call again with the same entries on a later event loop iteration. Throws only FatalError
   * and its subclasses, after which the loop is unusable.
   */
  apply(entries: readonly Entry[]): boolean {
    if (this.#open === undefined) this.#chain.begin();
    return this.#backend.atomically(() => {
      const isComplete = this.#applyAll(entries);
      this.#index.stage();
      return isComplete;
    });
  }

  #applyAll(entries: readonly Entry[]): boolean {
    const backend = this.#backend;
    const rowsMax = backend.stagedCount + callRowsMax;
    const bytesMax = backend.stagedBytes + callBytesMax;
    if (this.#open !== undefined && !this.#resume(this.#open)) return false;
    for (const entry of entries) {
      if (entry.index <= this.#index.index) continue;
      if (backend.stagedCount >= rowsMax || backend.stagedBytes >= bytesMax) return false;
      this.#applyEntry(entry);
      if (this.#open !== undefined && !this.#resume(this.#open)) return false;
    }
    return true;
  }

  #applyEntry(entry: Entry): void {
    this.#index.mustBeFollowedBy(entry);
    this.#crash.hit('applyBeforeEntry');
    if (entry.type === EntryType.ENTRY_NORMAL) this.#applyNormal(entry);
    else this.#applyConfChange(entry);
    this.#crash.hit('applyBetweenEntries');
  }

  /** Applies a normal entry. An empty one is a no-op. */
  #applyNormal(entry: Entry): void {
    if (entry.data.length === 0) {
      this.#finishEntry(entry);
      return;
    }
    const request = this.#decode(entry);
    const { header } = request;
    const hasCaller = header !== undefined && header.proposer === this.#memberId;
    this.#responseBytesMax = hasCaller ? this.#responseBytesMaxOf(request) : 0;
    this.#revisionBefore = this.#store.currentRevision;
    const outcome = this.#outcomeOf(entry, request);
    if (!(outcome instanceof KvError) && outcome.op === 'steps') {
      this.#open = { entry, request, hasCaller, steps: outcome.steps };
    } else {
      this.#complete(entry, request, hasCaller, outcome);
    }
  }

  /**
   * Runs steps of an entry until it completes or the time slice ends. Returns whether it completed.
   */
  #resume({ entry, request, hasCaller, steps }: OpenEntry): boolean {
    const outcome = this.#takeSteps(entry, steps);
    if (outcome === undefined) return false;
    this.#open = undefined;
    this.#chain.finished(request, !(outcome instanceof KvError));
    this.#complete(entry, request, hasCaller, outcome);
    return true;
  }

  #complete(entry: Entry, request: InternalRaftRequest, hasCaller: boolean, outcome: Outcome | KvError): void {
    this.#finishEntry(entry);
    // A member's version may now be below the one that the cluster requires.
    if (request.memberAttributesSet !== undefined || request.clusterVersionSet !== undefined) {
      this.#hooks.membersChanged();
    }
    if (!hasCaller) return;
    const result = outcome instanceof KvError ? outcome : this.#resultOf(outcome);
    this.#crash.hit('applyBeforeRespond');
    this.#hooks.resolve(request.header!.id, result, this.#chain.nowMs);
  }

  #responseBytesMaxOf({ put, header }: InternalRaftRequest): number {
    return put?.prevKv === false ? Number.POSITIVE_INFINITY : this.#hooks.responseBytesMax(header!.id);
  }

  /** A complete outcome can exceed the limit too: by its last row, or if a session stores it. */
  #resultOf(outcome: Outcome): ApplyResult {
    const { revision } = outcome;
    const headerPrefix = this.#hooks.headerPrefix();
    const fits = outcome.op !== 'oversized' && resultBytesOf(outcome) <= this.#responseBytesMax;
    if (fits) return encodeOutcome(outcome, headerPrefix);
    return oversizedResult(revision, revision !== this.#revisionBefore, headerPrefix);
  }

  #decode(entry: Entry): InternalRaftRequest {
    try {
      return decodeWhole(InternalRaftRequest, entry.data);
    } catch (error) {
      throw asFatal(entry, error);
    }
  }

  #outcomeOf(entry: Entry, request: InternalRaftRequest): Outcome | Unfinished | KvError {
    try {
      checkTerm(entry, request);
      return this.#chain.apply(request, this.#responseBytesMax);
    } catch (error) {
      return rejectionOf(entry, error);
    }
  }

  /** Runs steps and returns the outcome, or undefined if the time slice ended first. */
  #takeSteps(entry: Entry, steps: Unfinished['steps']): Outcome | KvError | undefined {
    const startedMs = this.#clock.nowMs();
    try {
      do {
        const { done, value } = steps.next();
        if (done === true) return value;
      } while (this.#clock.nowMs() - startedMs < this.#sliceMs);
      return undefined;
    } catch (error) {
      return rejectionOf(entry, error);
    }
  }

  /** Applies a configuration change. An invalid one is rejected before it reaches Raft. */
  #applyConfChange(entry: Entry): void {
    const outcome = this.#changeMembers(entry);
    const isAccepted = !(outcome instanceof KvError);
    if (isAccepted) this.#index.setConfState(this.#hooks.applyConfChange(entry));
    this.#finishEntry(entry);
    if (isAccepted) this.#hooks.membersChanged();
    const origin = changeOriginOf(entry);
    if (origin?.proposer !== this.#memberId) return;
    const result = isAccepted ? encodeOutcome(outcome, this.#hooks.headerPrefix()) : outcome;
    this.#crash.hit('applyBeforeRespond');
    this.#hooks.resolve(origin.requestId, result);
  }

  #changeMembers(entry: Entry): Outcome | KvError {
    try {
      const change = membershipChangeOf(entry);
      if (change !== undefined) {
        this.#members.check(change);
        this.#members.apply(change);
      }
      return { op: 'done', revision: this.#store.currentRevision };
    } catch (error) {
      if (error instanceof KvError) return error;
      throw asFatal(entry, error);
    }
  }

  #finishEntry(entry: Entry): void {
    this.#crash.hit('applyAfterDataBeforeIndex');
    if (entry.term !== this.#index.term) this.#history.startRun(entry);
    this.#index.moveTo(entry);
    this.#crash.hit('applyAfterEntry');
  }
}

/**
 * Builds the applier chain in etcd's order. From the outside in: metrics, deduplication, alarms,
 * authorization and the backend applier. It splits long requests into steps of about `keysMax` keys.
 * `clock` and `meter` are only used for metrics.
 */
function buildApplyChain(
  state: ReplicatedState & AuthApplierOptions & DeduplicatorOptions,
  clock: Clock,
  meter: Meter,
  keysMax?: number,
): MeteredApplier {
  const allowed = new AuthApplier(new BackendApplier(state, keysMax), state);
  return new MeteredApplier(new Deduplicator(new AlarmGuard(allowed, state.alarms), state), clock, meter);
}

/**
 * Throws KvError leaderChanged for a leader-only request from another term. A deposed leader may
 * still propose such a request, and its successor may append it to the log.
 */
function checkTerm({ term }: Entry, { header }: InternalRaftRequest): void {
  if (header !== undefined && header.leaderTerm !== 0 && header.leaderTerm !== term) throw new KvError('leaderChanged');
}

/** Returns a KvError as the entry's outcome, and throws any other error as a FatalError. */
function rejectionOf({ index, term }: Entry, error: unknown): KvError {
  if (error instanceof KvError) return error;
  if (error instanceof FatalError) throw error;
  throw new FatalError('entry could not be applied', { index, term }, { cause: error });
}

/**
 * Converts a decode error to a fatal one. The proposer encoded a valid request, so an undecodable
 * entry is corrupt locally and other members may have applied it. Unknown fields come from a newer
 * version, whose members act on them.
 */
function asFatal({ index, term }: Entry, error: unknown): unknown {
  if (error instanceof UnknownFieldError) {
    return new UnsupportedError(`a log entry with the unknown field ${error.field}`, { index, term });
  }
  if (!(error instanceof DecodeError)) return error;
  return new CorruptionError('wal', 'committed entry cannot be decoded', { index, term, reason: error.message });
}
