/**
 * Brings requests into the log and answers their callers: refuses what is too large, or too much
 * (`too many requests`), repeats what was lost with a leader, and times out. It gives each request
 * its id and encodes it once: that buffer is the log entry's data, the WAL payload and what peers
 * are sent. A proposal whose time is up is answered with a time-out although its entry may still
 * commit: its outcome is then unknown, as in etcd.
 *
 * A change of leaders loses what is under way: the old leader drops it, dies with it, or its entry
 * is overwritten. It is proposed again, and yet applied once at most: what a leader appends is an
 * entry of its term, and what is forwarded to a leader names that leader's term, so that no member
 * applies it in another. Once an entry of a later term was applied here, every older one that
 * counts was, too, and what is still not answered never will be.
 */

import { type ApplyResult, kindOf } from '@quorate/apply';
import { anonymous, type Caller } from '@quorate/auth';
import { type Clock, type Counter, IdTable, invariant, type MemberId, type Meter } from '@quorate/base';
import {
  ConfChange,
  InternalRaftRequest,
  KvError,
  MemberRecord,
  RequestHeader,
  slabForKept,
  Writer,
} from '@quorate/proto';
import type { RawNode } from '@quorate/raft';
import { RequestTimes } from '../common/request-times.ts';
import type { Leadership } from './leadership.ts';
import type { ReplicatedStateMachine } from './replicated-state-machine.ts';

/**
 * Receives the applied result, or the reason why there is none, and the encoded request, for those
 * who propose it again and do not keep the request itself until then.
 */
export type ProposalDone = (outcome: ApplyResult | KvError, data: Buffer) => void;

/**
 * A proposal from its registration to its answer. Of a class, not a literal: when a burst of calls
 * keeps thousands of a literal's objects alive at a time, V8 makes all later ones in the old
 * generation, where each keeps its caller, promise and data until the next full collection.
 */
export class Proposal {
  /**
   * Its number among the proposals of this run, from 1. The id of the request is derived from it:
   * see {@link Proposals}.
   */
  id: number;
  /** Encoded request, owned: becomes the entry's data. */
  data: Buffer;
  /** The term that {@link data} names, in which alone it holds; 0 for any. */
  leaderTerm: number;
  /** Whether that is the term of who proposed it, so that it must not be proposed in another. */
  readonly isBound: boolean;
  /**
   * In which it was handed to raft; 0 before that, and {@link unknownTerm} when its fate cannot be
   * determined any more.
   */
  term = 0;
  /** The change of configuration that {@link data} is the encoding of; undefined for requests. */
  readonly change: ConfChange | undefined;
  /** Where to count the time it took; undefined for changes of configuration. */
  readonly times: RequestTimes | undefined;
  readonly startedMs: number;
  readonly done: ProposalDone;
  /** False once answered; a proposal without a waiting caller is not handed to raft. */
  waiting = true;

  constructor(id: number, request: EncodedRequest, startedMs: number, done: ProposalDone) {
    this.id = id;
    this.data = request.data;
    this.leaderTerm = request.leaderTerm;
    this.isBound = request.isBound;
    this.change = request.change;
    this.times = request.times;
    this.startedMs = startedMs;
    this.done = done;
  }

  /** Makes it fit to be handed to raft now, by the leader of `term` or, `forwarded`, for it. */
  stampTerm(term: number, forwarded: boolean): void {
    if (this.isBound || (forwarded ? this.leaderTerm === term : this.leaderTerm === 0)) return;
    this.rewriteHeader({ leaderTerm: forwarded ? term : 0 });
  }

  /** Changes what the header of the request says. */
  rewriteHeader(fields: { readonly id?: number; readonly leaderTerm: number }): void {
    const request = InternalRaftRequest.decode(this.data);
    request.header = RequestHeader.create({ ...request.header, ...fields });
    this.data = InternalRaftRequest.encode(request);
    this.leaderTerm = fields.leaderTerm;
  }
}

/** A request as it goes into the log. */
interface EncodedRequest {
  readonly data: Buffer;
  readonly leaderTerm: number;
  readonly isBound: boolean;
  readonly change: ConfChange | undefined;
  readonly times: RequestTimes | undefined;
}

const unknownTerm = -1;

export interface ProposalsOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly meter: Meter;
  /** Milliseconds after which a request times out. */
  readonly timeoutMs: number;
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

/** Beyond this lag new proposals are refused: etcd's maxGapBetweenApplyAndCommitIndex. */
export const applyLagMax = 5_000;
/**
 * The same for revocations of leases: ended leases are load that goes away. What etcd does with the
 * feature gate PriorityRequest.
 */
const revokeLagMax = 2 * applyLagMax;

export class Proposals {
  readonly #options: ProposalsOptions;
  readonly #pending = new IdTable<Proposal>();
  /** Of entries alone: the log keeps thousands, and would keep the answers among them, too. */
  readonly #slab = slabForKept();
  /** Term of the leader to which proposals are forwarded; 0 on the leader itself. */
  #forwardTerm = 0;
  #gate: ProposalGate | undefined;
  readonly #failed: Counter;
  /** By type of request. */
  readonly #times = new Map<string, RequestTimes>();
  /**
   * The id of a request is this and the number of its proposal. Small numbers are numbers to V8,
   * large ones objects, which would be made and looked into for every proposal.
   */
  readonly #idsBefore: number;
  #lastNumber = 0;
  /** When the proposals for the next turn were made: looked up for the first of them. */
  #nowMs: number | undefined;
  #stopped: KvError | undefined;

  constructor(options: ProposalsOptions) {
    this.#options = options;
    // Ids must not repeat over a restart while entries of the former run may still be applied: they
    // start from the wall clock, which moves on faster (4,096 per millisecond) than any run can use
    // them up. They repeat after 34 years.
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

  /** Has `gate` check every later request. */
  setGate(gate: ProposalGate): void {
    this.#gate = gate;
  }

  get pendingCount(): number {
    return this.#pending.count;
  }

  /**
   * Proposes `request` (its header is filled here) and calls `done` exactly once, never before this
   * returns. With a `leaderTerm` it is refused, when it comes to be applied, unless its entry is of
   * that term; and unless `caller` may do it then. Throws KvError when refused.
   */
  propose(request: InternalRaftRequest, done: ProposalDone, leaderTerm = 0, caller: Caller = anonymous): Proposal {
    this.#mustTakeMore(request);
    this.#gate?.check(request);
    this.#beginTurn();
    const isBound = leaderTerm !== 0;
    const term = isBound ? leaderTerm : this.#forwardTerm;
    const id = this.#nextId();
    // Field by field: to spread the caller takes as long as the rest of this function.
    const { username, authRevision } = caller;
    const proposer = this.#options.memberId;
    request.header = RequestHeader.create({ id, username, authRevision, proposer, leaderTerm: term });
    const writer = new Writer(InternalRaftRequest.size(request), this.#slab);
    InternalRaftRequest.write(request, writer);
    const data = writer.finish();
    const times = this.#timesOf(request);
    return this.#register({ data, leaderTerm: term, isBound, change: undefined, times }, done);
  }

  /**
   * Proposes a change of configuration of kind `type` (a number of ConfChangeType) to the member
   * described; who waits for it is filled in here. Otherwise like {@link propose}; the outcome's
   * response has only a header.
   */
  proposeChange(type: number, record: Partial<MemberRecord> & { readonly id: MemberId }, done: ProposalDone): Proposal {
    if (this.#stopped !== undefined) throw this.#stopped;
    const id = this.#nextId();
    const described = MemberRecord.create({ ...record, proposer: this.#options.memberId });
    const change = ConfChange.create({ id, type, nodeId: record.id, context: MemberRecord.encode(described) });
    this.#beginTurn();
    return this.#register(
      { data: ConfChange.encode(change), leaderTerm: 0, isBound: true, change, times: undefined },
      done,
    );
  }

  /** A turn takes what was proposed. */
  turn(): void {
    this.#nowMs = undefined;
  }

  /** Throws KvError. */
  #mustTakeMore({ leaseRevoke }: InternalRaftRequest): void {
    if (this.#stopped !== undefined) throw this.#stopped;
    const most = leaseRevoke === undefined ? applyLagMax : revokeLagMax;
    const { rawNode, state } = this.#options;
    if (rawNode.committedIndex - state.appliedIndex > most) throw new KvError('tooManyRequests');
  }

  /** Looks up what is the same for all proposals of a turn. */
  #beginTurn(): void {
    if (this.#nowMs !== undefined) return;
    const { clock, leadership, rawNode } = this.#options;
    this.#nowMs = clock.nowMs();
    this.#forwardTerm = leadership.isLeader ? 0 : rawNode.term;
  }

  #register(request: EncodedRequest, done: ProposalDone): Proposal {
    if (request.data.length > this.#options.maxRequestBytes) throw new KvError('requestTooLarge');
    const proposal = new Proposal(this.#lastNumber, request, this.#nowMs!, done);
    this.#pending.add(proposal);
    this.#options.node.propose(proposal);
    return proposal;
  }

  /**
   * The entry of request `id` was applied. Ids without a waiting caller are fine: the caller timed
   * out or another run proposed it. A refusal is an answer, too.
   */
  resolve(id: number, result: ApplyResult, nowMs: number = this.#options.clock.nowMs()): void {
    const proposal = this.#pending.get(id - this.#idsBefore);
    if (proposal === undefined) return;
    proposal.times?.observe(nowMs - proposal.startedMs, true);
    this.#answer(proposal, result);
  }

  /**
   * The next entry to be applied here is of `term`, and all older ones were applied: proposes again
   * what went into the log of an older term and is not answered. What held in that term alone is
   * refused.
   */
  termBegins(term: number): void {
    for (const proposal of this.#pending.all()) {
      if (proposal.term <= 0 || proposal.term >= term) continue;
      if (proposal.isBound) this.reject(proposal, new KvError('leaderChanged'));
      else this.#proposeAgain(proposal);
    }
  }

  /**
   * Entries up to now may have been applied unseen, as a part of a received state: what waits may
   * or may not be among them.
   */
  markOutcomesUnknown(): void {
    for (const proposal of this.#pending.all()) if (proposal.term > 0) proposal.term = unknownTerm;
  }

  /** Under a new id: an entry under the old one may still come, and be refused. */
  #proposeAgain(proposal: Proposal): void {
    this.#pending.delete(proposal.id);
    proposal.term = 0;
    proposal.rewriteHeader({ id: this.#nextId(), leaderTerm: 0 });
    proposal.id = this.#lastNumber;
    this.#pending.add(proposal);
    this.#options.node.propose(proposal);
  }

  /** Answers with `error`, whatever becomes of its entry. Fine when its caller waits no more. */
  reject(proposal: Proposal, error: KvError): void {
    if (proposal.waiting) this.#fail(proposal, error);
  }

  /** Answers those whose time is up; called once per tick. */
  expire(): void {
    const deadline = this.#options.clock.nowMs() - this.#options.timeoutMs;
    for (const proposal of this.#pending.all()) {
      if (!proposal.waiting || proposal.startedMs > deadline) continue;
      this.#failed.add();
      this.#fail(proposal, this.#options.leadership.timeoutError(proposal.startedMs));
    }
  }

  /** Answers all and refuses what comes later. */
  stop(error: KvError): void {
    this.#stopped = error;
    // Refusing one proposal may lead its caller to refuse others.
    for (const proposal of this.#pending.all()) this.reject(proposal, error);
  }

  #fail(proposal: Proposal, error: KvError): void {
    proposal.times?.observe(this.#options.clock.nowMs() - proposal.startedMs, false);
    this.#answer(proposal, error);
  }

  #answer(proposal: Proposal, outcome: ApplyResult | KvError): void {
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

  /** For the proposal that is made next. */
  #nextId(): number {
    return this.#idsBefore + ++this.#lastNumber;
  }
}
