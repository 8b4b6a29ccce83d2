/**
 * Implements the Cluster service: lists, adds, removes, updates and promotes members. Changes go
 * through the log one at a time, as configuration changes. Each is checked here before it is
 * proposed and again by every member when it is applied. The response is sent after the local
 * apply.
 *
 * Every change starts with a linearizable read. This guarantees that the leader has committed an
 * entry in its term, and that the local member list is current.
 */

import { type ApplyResult, memberOf } from '@quorate/apply';
import { type Counter, formatId, type MemberId, noMember } from '@quorate/base';
import {
  ConfChangeType,
  FleetStatusResponse,
  KvError,
  kvErrorCodeOf,
  Member,
  type MemberAddRequest,
  MemberAddResponse,
  type MemberListRequest,
  MemberListResponse,
  type MemberPromoteRequest,
  MemberPromoteResponse,
  MemberRecord,
  type MemberRemoveRequest,
  MemberRemoveResponse,
  type MemberUpdateRequest,
  MemberUpdateResponse,
  PeerPromoteResponse,
} from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
import type { MemberConfig } from '../config.ts';
import { requestTimeoutMs } from '../config.ts';
import type { Consensus } from '../consensus/consensus.ts';
import type { Leadership } from '../consensus/leadership.ts';
import type { Proposals } from '../consensus/proposals.ts';
import type { ReadIndex } from '../consensus/read-index.ts';
import { caughtUp } from '../consensus/read-index.ts';
import type { HeaderSource } from '../consensus/response-header.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';
import { type ClusterView, checkAddVoter, checkLearnerReady, checkPromote, checkRemove } from './cluster-rules.ts';
import { computeAddedMemberId } from './member-ids.ts';
import { checkedPeerUrls, sortedPeerUrls } from './peer-urls.ts';

/** Delay before retrying a request that did not reach the leader. */
const retryDelayMs = 50;

export interface ClusterServerOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly memberId: MemberId;
  readonly consensus: Consensus;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly reads: ReadIndex;
  readonly headers: HeaderSource;
  readonly live: LiveState;
}

/** Throws KvError if a change is not safe in the given state of the cluster. */
type Check = (view: ClusterView) => void;

export class ClusterServer {
  readonly #options: ClusterServerOptions;
  readonly #promoted: Counter;
  /** Resolves when the change that this member has proposed is applied or has failed. */
  #inFlight: Promise<void> | undefined;

  constructor(options: ClusterServerOptions) {
    this.#options = options;
    this.#promoted = options.runtime.meter.counter({
      name: 'etcd_server_learner_promote_successes',
      help: 'The total number of successful learner promotions while this member is leader.',
    });
  }

  /**
   * Lists the members, linearizably if requested (clients do so since 3.5) and otherwise from local
   * state. As in etcd, the header has no revision.
   */
  memberList(request: MemberListRequest, reply: Reply<MemberListResponse>): void {
    const { reads } = this.#options;
    if (!request.linearizable) {
      this.#sendList(reply);
      return;
    }
    reads.confirm((error) => {
      if (error === undefined) this.#sendList(reply);
      else reply.fail(error);
    });
  }

  /** Describes the replicas of a fleet. A member without `voters` reports that it has no seats. */
  async fleetStatus(): Promise<FleetStatusResponse> {
    const { runtime, headers } = this.#options;
    return FleetStatusResponse.create({ ...(await runtime.fleet?.status()), header: headers.header(0) });
  }

  /**
   * Adds a voter or a learner. Rejects with KvError memberBadUrls, peerUrlExist, memberExist,
   * tooManyLearners, notEnoughStarted, unhealthy or a proposal timeout.
   */
  async memberAdd({ peerURLs, isLearner }: MemberAddRequest): Promise<MemberAddResponse> {
    const peerUrls = sortedPeerUrls(peerURLs);
    await caughtUp(this.#options.reads);
    const { config } = this.#options;
    const { state } = this.#options.live;
    const { maxLearners } = config;
    const id = this.newId(peerUrls);
    if (isLearner && this.#members().filter((member) => member.isLearner).length >= maxLearners) {
      // If both errors apply, etcd reports the duplicate URL.
      state.members.check({ kind: 'add', member: MemberRecord.create({ id, peerUrls }), learnersMax: 0 });
      throw new KvError('tooManyLearners');
    }
    const check = isLearner ? undefined : this.#strict('add', checkAddVoter);
    const type = isLearner ? ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE : ConfChangeType.CONF_CHANGE_ADD_NODE;
    const record = { id, peerUrls, isLearner, learnersMax: isLearner ? maxLearners : 0 };
    const members = await this.change(type, record, check);
    const member = Member.create({ id, peerURLs: peerUrls, isLearner });
    return MemberAddResponse.create({ header: this.#options.headers.header(0), member, members });
  }

  /**
   * Permanently removes a member; its ID cannot be reused. A leader transfers leadership before it
   * is removed. Resolves once the removal is durable on this member. Rejects with KvError
   * memberNotFound, notEnoughStarted (also for the last voter), unhealthy or a proposal timeout.
   */
  async memberRemove({ id }: MemberRemoveRequest): Promise<MemberRemoveResponse> {
    await caughtUp(this.#options.reads);
    const { consensus, leadership, headers } = this.#options;
    // Check early to avoid a needless leadership transfer. Raft would also treat the removal of the
    // last voter as a no-op.
    this.#options.live.state.members.check({ kind: 'remove', id });
    const check = this.#strict('remove', (view) => checkRemove(view, id));
    if (leadership.leader === id) {
      check?.(this.#view());
      await consensus.leadershipTransfer.awayFrom(id);
      await caughtUp(this.#options.reads);
    }
    const members = await this.change(ConfChangeType.CONF_CHANGE_REMOVE_NODE, { id }, check);
    // After this response, the operator may delete the removed member's disk, and its vote with it.
    await this.#options.live.state.commits.commitDurably();
    return MemberRemoveResponse.create({ header: headers.header(0), members });
  }

  /**
   * Replaces a member's peer URLs, preserving their order. Rejects with KvError memberBadUrls,
   * memberNotFound, peerUrlExist or a timeout.
   */
  async memberUpdate({ id, peerURLs }: MemberUpdateRequest): Promise<MemberUpdateResponse> {
    const peerUrls = checkedPeerUrls(peerURLs);
    await caughtUp(this.#options.reads);
    const members = await this.change(ConfChangeType.CONF_CHANGE_UPDATE_NODE, { id, peerUrls });
    return MemberUpdateResponse.create({ header: this.#options.headers.header(0), members });
  }

  /**
   * Promotes a learner to a voter, forwarding the request to the leader if necessary. Rejects with
   * KvError memberNotFound, memberNotLearner, learnerNotReady, notEnoughStarted, unhealthy or a
   * timeout.
   */
  async memberPromote({ id }: MemberPromoteRequest): Promise<MemberPromoteResponse> {
    const { config, runtime, leadership, memberId, headers } = this.#options;
    const { clock } = runtime;
    const startedMs = clock.nowMs();
    while (clock.nowMs() - startedMs < requestTimeoutMs(config)) {
      const { leader } = leadership;
      const response = leader === memberId ? await this.promoteHere(id) : await this.#forwardToLeader(leader, id);
      if (response === undefined || response.notLeader) {
        await new Promise<void>((resolve) => clock.after(retryDelayMs, resolve));
        continue;
      }
      if (response.error !== '') throw errorOf(response.error);
      return MemberPromoteResponse.create({ header: headers.header(0), members: response.members.map(memberOf) });
    }
    throw leadership.timeoutError(startedMs);
  }

  /** Promotes a learner if this member is the leader. Also handles requests forwarded by peers. */
  async promoteHere(id: MemberId): Promise<PeerPromoteResponse> {
    const { leadership, memberId } = this.#options;
    if (leadership.leader !== memberId) return PeerPromoteResponse.create({ notLeader: true });
    try {
      await this.#promote(id);
      this.#promoted.add();
      return PeerPromoteResponse.create({ members: this.#options.live.state.members.records() });
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      if (error.code === 'notLeader') return PeerPromoteResponse.create({ notLeader: true });
      this.#countFailure(error.message);
      return PeerPromoteResponse.create({ error: error.message });
    }
  }

  async #promote(id: MemberId): Promise<void> {
    await caughtUp(this.#options.reads);
    const { consensus, memberId } = this.#options;
    const leader = consensus.matchOf(memberId);
    if (leader === undefined) throw new KvError('notLeader');
    const learner = consensus.matchOf(id);
    if (learner === undefined) throw new KvError('memberNotFound');
    checkLearnerReady({ learner, leader });
    const check = this.#strict('promote', (view) => checkPromote(view, id));
    await this.change(ConfChangeType.CONF_CHANGE_ADD_NODE, { id, isPromote: true }, check);
  }

  /** Forwards the promotion to the leader. Returns undefined if the leader is unreachable. */
  async #forwardToLeader(leader: MemberId, id: MemberId): Promise<PeerPromoteResponse | undefined> {
    if (leader === noMember) return undefined;
    const { config, runtime } = this.#options;
    try {
      return await runtime.peers.forwardPromote(leader, id, requestTimeoutMs(config));
    } catch (error) {
      runtime.logger.debug('failed to forward a learner promotion to the leader', {
        leader: formatId(leader),
        reason: String(error),
      });
      return undefined;
    }
  }

  #countFailure(reason: string): void {
    this.#options.runtime.meter
      .counter({
        name: 'etcd_server_learner_promote_failures',
        help: 'The total number of failed learner promotions (likely learner not ready) while this member is leader.',
        labels: { Reason: reason },
      })
      .add();
  }

  /**
   * Proposes a change that passes `check`, and resolves with the member list as of its local apply.
   * Rejects with KvError.
   */
  async change(
    type: number,
    record: Partial<MemberRecord> & { readonly id: MemberId },
    check?: Check,
  ): Promise<Member[]> {
    // Changes that are safe individually can cost the quorum together, so each is checked against
    // the result of the previous one. Without a quorum, the read fails all waiting changes.
    while (this.#inFlight !== undefined) {
      await this.#inFlight;
      await caughtUp(this.#options.reads);
    }
    check?.(this.#view());
    const applied = new Promise<Member[]>((resolve, reject) => {
      this.#options.proposals.proposeChange(type, record, (outcome: ApplyResult) => {
        if (outcome instanceof KvError) reject(outcome);
        else resolve(this.#members());
      });
    });
    const release = (): void => {
      this.#inFlight = undefined;
    };
    this.#inFlight = applied.then(release, release);
    return applied;
  }

  /**
   * Derives a member ID from the peer URLs and the time, as etcd does. If the ID is taken, for
   * example by a member that was just removed, tries the next second.
   */
  newId(peerUrls: readonly string[]): MemberId {
    const { runtime } = this.#options;
    const { state } = this.#options.live;
    const { members } = state;
    let unixSeconds = Math.floor(runtime.clock.wallMs() / 1_000);
    for (;;) {
      const id = computeAddedMemberId(peerUrls, unixSeconds);
      if (id !== noMember && !members.has(id) && !members.wasRemoved(id)) return id;
      unixSeconds++;
    }
  }

  /** Adds logging to `check`. Returns undefined if `--strict-reconfig-check` is off. */
  #strict(change: string, check: Check): Check | undefined {
    const { config, runtime } = this.#options;
    if (!config.strictReconfigCheck) return undefined;
    return (view) => {
      try {
        check(view);
      } catch (error) {
        runtime.logger.warn('rejected a membership change', { change, reason: String(error) });
        throw error;
      }
    };
  }

  #view(): ClusterView {
    const { memberId, runtime } = this.#options;
    const { clock, peers } = runtime;
    const connectedForMs = (id: MemberId): number | undefined => {
      const sinceMs = peers.connectedSinceMs(id);
      return sinceMs === undefined ? undefined : clock.nowMs() - sinceMs;
    };
    return { self: memberId, members: this.#members(), connectedForMs };
  }

  #members(): Member[] {
    return this.#options.live.state.members.list();
  }

  #sendList(reply: Reply<MemberListResponse>): void {
    try {
      const { headers } = this.#options;
      reply.ok(MemberListResponse.create({ header: headers.header(0), members: this.#members() }));
    } catch (error) {
      reply.fail(error);
    }
  }
}

/** Converts the error text in the leader's response back to an error. */
function errorOf(text: string): Error {
  const code = kvErrorCodeOf(text);
  return code === undefined ? new Error(text) : new KvError(code);
}
