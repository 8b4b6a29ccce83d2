/**
 * Tracks proposals from submission to response. Rejects requests that are too large or arrive while
 * the apply backlog is too long, retries those lost in a leader change, and enforces the timeout.
 * Each request gets an ID and is encoded once; the same buffer is the entry's data, the WAL payload
 * and the message to peers. As in etcd, a timed-out proposal may still commit, so its outcome is
 * unknown.
 *
 * A leader change can lose proposals in flight: the old leader drops them, crashes, or has its
 * entries overwritten. Retrying still applies each at most once. A leader appends only entries of
 * its own term, and a forwarded request names the leader's term and is not applied in any other.
 * Once an entry of a later term has been applied here, so have all valid older entries, and any
 * proposal that is still pending can never complete.
 */

import { type ApplyResult, kindOf } from '@quorate/apply';
import { anonymous, type Caller } from '@quorate/auth';
import { type Clock, type Counter, IdTable, invariant, type MemberId, type Meter } from '@quorate/base';
import {
  ConfChange,
  InternalRaftRequest,
  KvError,
  longLivedSlab,
  MemberRecord,
  RequestHeader,
  type RequestId,
  Writer,
} from '@quorate/proto';
import type { RawNode } from '@quorate/raft';
import type { ByteBudget, ResponseMemory } from '@quorate/rpc';
import { RequestTimes } from '../common/request-times.ts';
import type { Leadership } from './leadership.ts';
import type { ReplicatedStateMachine } from './replicated-state-machine.ts';
import type { RequestTimeout } from './request-timeout.ts';

/**
 * Receives the result or error, and the encoded request so that callers can retry without retaining
 * the decoded one.
 */
export type ProposalDone = (outcome: ApplyResult | KvError, data: Buffer) => void;

/**
 * A pending proposal. This is a class instead of an object literal to avoid V8's pretenuring: after
 * a burst keeps thousands of a literal's objects alive, V8 allocates all later ones in the old
 * generation, where each retains its caller, promise and data until the next full GC.
 */
export class Proposal {
  /** Sequence number within this process, starting at 1. The request ID is derived from it. */
  id: number;
  /** The ID of its first attempt, which orders it among the others. */
  readonly firstId: number;
  /** The encoded request. The proposal owns this buffer, which becomes the entry's data. */
  data: Buffer;
  /** The only term in which {@link data} may be applied, or 0 for any term. */
  leaderTerm: number;
  /** Whether the proposer fixed that term, so that the proposal must not be retried in another. */
  readonly isBound: boolean;
  /**
   * Term in which the proposal was passed to Raft. It is 0 before that, and {@link unknownTerm}
   * once the outcome can no longer be determined.
   */
  term = 0;
  /** The applied index at which a configuration change was checked. Undefined for requests. */
  readonly checkedIndex: number | undefined;
  /** Latency histograms for this request type. Undefined for configuration changes. */
  readonly times: RequestTimes | undefined;
  readonly startedMs: number;
  readonly done: ProposalDone;
  /** False once completed. A completed proposal is no longer passed to Raft. */
  waiting = true;
  /** The caller's memory, which may hold a reservation for the response. */
  memory: ResponseMemory | undefined = undefined;

  constructor(id: number, request: EncodedRequest, startedMs: number, done: ProposalDone) {
    this.id = id;
    this.firstId = id;
    this.data = request.data;
    this.leaderTerm = request.leaderTerm;
    this.isBound = request.isBound;
    this.checkedIndex = request.checkedIndex;
    this.times = request.times;
    this.startedMs = startedMs;
    this.done = done;
  }

  /** Sets the header's leader term: `term` if the proposal is `forwarded`, and otherwise 0. */
  stampTerm(term: number, forwarded: boolean): void {
    if (this.isBound || (forwarded ? this.leaderTerm === term : this.leaderTerm === 0)) return;
    this.rewriteHeader({ leaderTerm: forwarded ? term : 0 });
  }

  /** Re-encodes the request with new header fields. */
  rewriteHeader(fields: { readonly id?: number; readonly leaderTerm: number }): void {
    const request = InternalRaftRequest.decode(this.data);
    request.header = RequestHeader.create({ ...request.header, ...fields });
    this.data = InternalRaftRequest.encode(request);
    this.leaderTerm = fields.leaderTerm;
  }
}

/** A request encoded for the Raft log. */
interface EncodedRequest {
  readonly data: Buffer;
  readonly leaderTerm: number;
  readonly isBound: boolean;
  readonly checkedIndex: number | undefined;
  readonly times: RequestTimes | undefined;
}

const unknownTerm = -1;

export interface ProposalsOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly meter: Meter;
  readonly timeout: RequestTimeout;
  /** `--max-request-bytes` */
  readonly maxRequestBytes: number;
  readonly node: { propose(proposal: Proposal): void };
  readonly rawNode: Pick<RawNode, 'term' | 'committedIndex'>;
  readonly leadership: Pick<Leadership, 'isLeader' | 'timeoutError'>;
  readonly state: Pick<ReplicatedStateMachine, 'appliedIndex'>;
}

export interface ProposalGate {
  /** Throws KvError for a request that must not enter the log. */
  check(request: InternalRaftRequest): void;
}

/** Proposals are rejected above this apply backlog (etcd: maxGapBetweenApplyAndCommitIndex). */
export const applyLagMax = 5_000;
/**
 * Lease revocations have a higher backlog limit because they reduce load, as with etcd's
 * PriorityRequest feature gate.
 */
const revokeLagMax = 2 * applyLagMax;

/**
 * The requests that a member must be able to propose under any size limit, as it does membership
 * changes. Those that a client can also send have a fixed size.
 */
const ownRequests: readonly (keyof InternalRaftRequest)[] = [
  'alarm',
  'clusterVersionSet',
  'compaction',
  'leaseCheckpoint',
  'leaseRevoke',
  'memberAttributesSet',
  'sessionExpiry',
  'sessionOpen',
];

/**
 * The largest response to a write or a transaction in a member without a memory limit, which is the most
 * that gRPC clients accept. Thousands of overlapping ranges could otherwise exhaust the host's memory.
 */
export const responseBytesCeiling: number = 2 ** 31 - 1;

export class Proposals {
  readonly #options: ProposalsOptions;
  readonly #pending = new IdTable<Proposal>();
  /**
   * A slab for entries only. The log retains thousands, and would pin responses in a shared slab.
   */
  readonly #slab = longLivedSlab();
  /** Term of the leader to which proposals are forwarded; 0 on the leader itself. */
  #forwardTerm = 0;
  #gate: ProposalGate | undefined;
  readonly #failed: Counter;
  /** Latency histograms by request type. */
  readonly #times = new Map<string, RequestTimes>();
  /**
   * A request ID is this base plus the proposal's sequence number. Proposals store only the small
   * number, because V8 would allocate a heap object for each large one.
   */
  readonly #idsBefore: number;
  #lastNumber = 0;
  /** Start time shared by all proposals for the next turn, read when the first one is made. */
  #nowMs: number | undefined;
  #stopped: KvError | undefined;

  constructor(options: ProposalsOptions) {
    this.#options = options;
    // IDs must not repeat across a restart while entries from the previous process may still be
    // applied. They are seeded from the wall clock, which advances faster (4,096 per millisecond)
    // than any process can use them. They wrap after 34 years.
    this.#idsBefore = (Math.floor(options.clock.wallMs()) * 4096) % 2 ** 52;
    this.#failed = options.meter.counter({
      name: 'etcd_server_proposals_failed_total',
      help: 'The total number of failed proposals seen.',
    });
    options.meter.observedGauge(
      { name: 'etcd_server_proposals_pending', help: 'The current number of pending proposals to commit.' },
      () => this.#pending.count,
    );
  }

  /** Installs `gate` to check all subsequent requests. */
  setGate(gate: ProposalGate): void {
    this.#gate = gate;
  }

  get pendingCount(): number {
    return this.#pending.count;
  }

  /** Whether the apply backlog is too long for {@link propose}. */
  get isBacklogged(): boolean {
    return this.#options.rawNode.committedIndex - this.#options.state.appliedIndex > applyLagMax;
  }

  /**
   * Returns the size of the largest response to build for request `id`, or 0 if no caller is
   * waiting for it. It may take what its caller has reserved, and what `budget` has free.
   */
  responseBytesMax(id: number, budget: ByteBudget | undefined): number {
    const proposal = this.#pending.get(id - this.#idsBefore);
    if (proposal === undefined) return 0;
    if (budget === undefined) return responseBytesCeiling;
    const reservedBytes = proposal.memory?.reservedBytes ?? 0;
    const grownBytes = Math.min(reservedBytes + budget.immediateResponseBytes, budget.sizes.responseBytesMax);
    return Math.max(reservedBytes, grownBytes);
  }

  /**
   * Fills in the header of `request`, proposes it, and calls `done` exactly once, never
   * synchronously. At apply time, the request is rejected if `leaderTerm` is set and differs from
   * the entry's term, or if `caller` lacks permission. Throws KvError if it cannot be proposed.
   */
  propose(request: InternalRaftRequest, done: ProposalDone, leaderTerm = 0, caller: Caller = anonymous): Proposal {
    this.#checkBacklog(request);
    this.#gate?.check(request);
    this.#beginTurn();
    const isBound = leaderTerm !== 0;
    const term = isBound ? leaderTerm : this.#forwardTerm;
    const id = this.#nextId();
    // Copy the fields individually: spreading `caller` would double the cost of this function.
    const { username, authRevision } = caller;
    const proposer = this.#options.memberId;
    request.header = RequestHeader.create({ id, username, authRevision, proposer, leaderTerm: term });
    const writer = new Writer(InternalRaftRequest.size(request), this.#slab);
    InternalRaftRequest.write(request, writer);
    const data = writer.finish();
    this.#checkSize(request, data.length);
    const times = this.#timesOf(request);
    return this.#register({ data, leaderTerm: term, isBound, checkedIndex: undefined, times }, done);
  }

  /**
   * Proposes a configuration change of `type` (a ConfChangeType) for the member in `record`, with
   * this member as the proposer. Behaves like {@link propose}, but the response has only a header.
   * The caller must have checked the change against the state that is applied now. It fails with
   * KvError leaderChanged, and has no effect, if the leader has appended another change since.
   */
  proposeChange(type: number, record: Partial<MemberRecord> & { readonly id: MemberId }, done: ProposalDone): Proposal {
    if (this.#stopped !== undefined) throw this.#stopped;
    const id = this.#nextId();
    const described = MemberRecord.create({ ...record, proposer: this.#options.memberId });
    const change = ConfChange.create({ id, type, nodeId: record.id, context: MemberRecord.encode(described) });
    const checkedIndex = this.#options.state.appliedIndex;
    this.#beginTurn();
    return this.#register(
      { data: ConfChange.encode(change), leaderTerm: 0, isBound: true, checkedIndex, times: undefined },
      done,
    );
  }

  /** Called on each Raft turn, which ends the current batch of proposals. */
  turn(): void {
    this.#nowMs = undefined;
  }

  /** Throws KvError if the member is stopped or the apply backlog is too long. */
  #checkBacklog({ leaseRevoke }: InternalRaftRequest): void {
    if (this.#stopped !== undefined) throw this.#stopped;
    const most = leaseRevoke === undefined ? applyLagMax : revokeLagMax;
    const { rawNode, state } = this.#options;
    if (rawNode.committedIndex - state.appliedIndex > most) throw new KvError('tooManyRequests');
  }

  /** Caches the values shared by all proposals of a turn. */
  #beginTurn(): void {
    if (this.#nowMs !== undefined) return;
    const { clock, leadership, rawNode } = this.#options;
    this.#nowMs = clock.nowMs();
    this.#forwardTerm = leadership.isLeader ? 0 : rawNode.term;
  }

  /** The limit excludes the request ID, so that a write that fits without one also fits with it. */
  #checkSize(request: InternalRaftRequest, sizeBytes: number): void {
    const excessBytes = sizeBytes - this.#options.maxRequestBytes;
    if (excessBytes <= 0 || excessBytes <= sizeOf(request.requestId)) return;
    if (!ownRequests.some((field) => request[field] !== undefined)) throw new KvError('requestTooLarge');
  }

  #register(request: EncodedRequest, done: ProposalDone): Proposal {
    const proposal = new Proposal(this.#lastNumber, request, this.#nowMs!, done);
    this.#pending.add(proposal);
    this.#options.node.propose(proposal);
    return proposal;
  }

  /**
   * Completes request `id` with its apply result. Unknown IDs are ignored: the request timed out or
   * was proposed before a restart.
   */
  resolve(id: number, result: ApplyResult, nowMs: number = this.#options.clock.nowMs()): void {
    const proposal = this.#pending.get(id - this.#idsBefore);
    if (proposal === undefined) return;
    proposal.times?.observe(nowMs - proposal.startedMs, true);
    this.#complete(proposal, result);
  }

  /**
   * Called before the first entry of `term` is applied. Retries pending proposals from older terms,
   * and rejects those that were bound to their term.
   */
  termBegins(term: number): void {
    for (const proposal of this.#pending.all()) {
      if (proposal.term <= 0 || proposal.term >= term) continue;
      if (proposal.isBound) this.reject(proposal, new KvError('leaderChanged'));
      else this.#proposeAgain(proposal);
    }
  }

  /**
   * Called when a snapshot is installed. It may or may not include the pending proposals, so they
   * must not be retried.
   */
  markOutcomesUnknown(): void {
    for (const proposal of this.#pending.all()) if (proposal.term > 0) proposal.term = unknownTerm;
  }

  /** Retries under a new ID, because an entry with the old ID may still arrive and be rejected. */
  #proposeAgain(proposal: Proposal): void {
    this.#pending.delete(proposal.id);
    proposal.term = 0;
    proposal.rewriteHeader({ id: this.#nextId(), leaderTerm: 0 });
    proposal.id = this.#lastNumber;
    this.#pending.add(proposal);
    this.#options.node.propose(proposal);
  }

  /**
   * Fails a pending proposal, even if its entry commits later. Does nothing if it has completed.
   */
  reject(proposal: Proposal, error: KvError): void {
    if (proposal.waiting) this.#fail(proposal, error);
  }

  /** Fails proposals that have timed out. Called once per tick. */
  expire(): void {
    const { timeout } = this.#options;
    for (const proposal of this.#pending.all()) {
      if (!proposal.waiting || !timeout.isOverdue(proposal.startedMs)) continue;
      this.#failed.add();
      this.#fail(proposal, this.#options.leadership.timeoutError(proposal.startedMs));
    }
  }

  /** Fails all pending and future proposals with `error`. */
  stop(error: KvError): void {
    this.#stopped = error;
    // One proposal's callback may reject others.
    for (const proposal of this.#pending.all()) this.reject(proposal, error);
  }

  #fail(proposal: Proposal, error: KvError): void {
    proposal.times?.observe(this.#options.clock.nowMs() - proposal.startedMs, false);
    this.#complete(proposal, error);
  }

  #complete(proposal: Proposal, outcome: ApplyResult | KvError): void {
    invariant(proposal.waiting, 'proposal completed twice', { number: proposal.id });
    proposal.waiting = false;
    this.#pending.delete(proposal.id);
    proposal.done(outcome, proposal.data);
  }

  #timesOf(request: InternalRaftRequest): RequestTimes {
    const type = kindOf(request)?.op ?? 'Unknown';
    let times = this.#times.get(type);
    if (times === undefined) {
      times = new RequestTimes(this.#options.meter, type);
      this.#times.set(type, times);
    }
    return times;
  }

  /** Allocates the request ID for the next proposal. */
  #nextId(): number {
    return this.#idsBefore + ++this.#lastNumber;
  }
}

function sizeOf(requestId: RequestId | undefined): number {
  return InternalRaftRequest.size(InternalRaftRequest.create({ requestId }));
}
