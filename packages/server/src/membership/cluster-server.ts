/**
 * Implements the Cluster service: lists, adds, removes, updates and promotes members. Changes go
 * through the log one at a time, as configuration changes. Each is checked here before it is
 * proposed and again by every member when it is applied. The response is sent after the local
 * apply.
 */

import { memberOf } from '@quorate/apply';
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
  type PeerSeatResponse,
} from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
import type { MemberConfig } from '../config.ts';
import { requestTimeoutMs } from '../config.ts';
import type { Consensus } from '../consensus/consensus.ts';
import type { Leadership } from '../consensus/leadership.ts';
import type { ReadIndex } from '../consensus/read-index.ts';
import { caughtUp } from '../consensus/read-index.ts';
import type { HeaderSource } from '../consensus/response-header.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';
import type { MembershipAutomation } from './automation.ts';
import { checkLearnerReady } from './cluster-rules.ts';
import { isEpochRecord } from './epoch.ts';
import { computeAddedMemberId } from './member-ids.ts';
import type { CheckedChange, MembershipChanges } from './membership-changes.ts';
import type { PeerAdmission } from './peer-admission.ts';
import { checkedPeerUrls, sortedPeerUrls } from './peer-urls.ts';

/** Delay before retrying a request that did not reach the leader. */
const retryDelayMs = 50;

/** The status of a fleet, and whether it lists every replica that is in contact with the leader. */
export type FleetListing = Pick<PeerSeatResponse, 'status' | 'hasAllReports'>;

export interface ClusterServerOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly memberId: MemberId;
  readonly consensus: Consensus;
  readonly leadership: Leadership;
  readonly reads: ReadIndex;
  readonly headers: HeaderSource;
  readonly live: LiveState;
  readonly admission: PeerAdmission;
  readonly usableUrls: MembershipAutomation['usableUrls'];
}

export class ClusterServer {
  readonly #options: ClusterServerOptions;
  readonly #promoted: Counter;
  readonly #changes: MembershipChanges;
  #fleetStatus: (() => Promise<FleetListing>) | undefined;

  constructor(options: ClusterServerOptions, changes: MembershipChanges) {
    this.#options = options;
    this.#changes = changes;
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

  /** Serves the FleetStatus method. The response is empty unless a handler has been set. */
  async fleetStatus(): Promise<FleetStatusResponse> {
    const { status } = await this.fleetListing();
    return FleetStatusResponse.create({ ...status, header: this.#options.headers.header(0) });
  }

  async fleetListing(): Promise<FleetListing> {
    return (await this.#fleetStatus?.()) ?? { status: undefined, hasAllReports: true };
  }

  setFleetStatusHandler(handler: () => Promise<FleetListing>): void {
    this.#fleetStatus = handler;
  }

  /**
   * Adds a voter or a learner. Rejects with KvError memberBadUrls, peerUrlExist, memberExist,
   * tooManyLearners, notEnoughStarted, unhealthy or a proposal timeout.
   */
  async memberAdd({ peerURLs, isLearner }: MemberAddRequest): Promise<MemberAddResponse> {
    const { config, runtime } = this.#options;
    const peerUrls = sortedPeerUrls(peerURLs);
    const { id, members } = await this.#changes.proposeInTurn(() => this.#checkAdd(peerUrls, isLearner));
    if (config.embedded === 'standalone' && !isLearner) {
      (runtime.startNotices ?? runtime.logger).warn('added a voter, but this member does not listen for peers', {
        peerUrls: members.find((member) => member.id === this.#options.memberId)?.peerURLs.join(),
        advice:
          'it has no quorum until you reopen it with the cluster option on that peer URL, and start the new member; ' +
          'to undo the change, start kvd once on its data directory with --force-new-cluster',
      });
    }
    const member = Member.create({ id, peerURLs: peerUrls, isLearner });
    return MemberAddResponse.create({ header: this.#options.headers.header(0), member, members });
  }

  #checkAdd(peerUrls: string[], isLearner: boolean): CheckedChange {
    const { config, live } = this.#options;
    const { maxLearners } = config;
    const id = this.newId(peerUrls);
    const record = MemberRecord.create({ id, peerUrls, isLearner, learnersMax: isLearner ? maxLearners : 0 });
    const change = { kind: 'add', member: record, learnersMax: 0 } as const;
    if (isLearner && this.#members().filter((member) => member.isLearner).length >= maxLearners) {
      // If both errors apply, etcd reports the duplicate URL.
      live.state.members.check(change);
      throw new KvError('tooManyLearners');
    }
    this.#changes.checkQuorum(change);
    const type = isLearner ? ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE : ConfChangeType.CONF_CHANGE_ADD_NODE;
    return { type, record };
  }

  /**
   * Permanently removes a member; its ID cannot be reused. A leader transfers leadership before it
   * is removed. Resolves once the removal is durable on a remaining voter. Rejects with KvError
   * memberNotFound, notEnoughStarted (also for the last voter), unhealthy or a proposal timeout.
   */
  async memberRemove({ id }: MemberRemoveRequest): Promise<MemberRemoveResponse> {
    await caughtUp(this.#options.reads);
    const { config, memberId, consensus, leadership, headers, admission } = this.#options;
    if (leadership.leader === id) {
      // Check early to avoid a needless leadership transfer.
      this.#checkRemove(id);
      await consensus.leadershipTransfer.awayFrom(id);
    }
    const applied = this.#changes.proposeInTurn(() => this.#checkRemove(id));
    // After the response, the operator may delete the removed member's disk, and its vote with it.
    if (id === memberId) {
      await admission.confirmOwnRemoval(applied, requestTimeoutMs(config));
      const members = this.#options.live.state.members.list().filter((member) => member.id !== id);
      return MemberRemoveResponse.create({ header: headers.header(0), members });
    }
    const { members } = await applied;
    await this.#options.live.persistRemovals();
    return MemberRemoveResponse.create({ header: headers.header(0), members });
  }

  #checkRemove(id: MemberId): CheckedChange {
    // Raft would reject the removal of the last voter without saying why.
    this.#options.live.state.members.check({ kind: 'remove', id });
    this.#changes.checkQuorum({ kind: 'remove', id });
    return { type: ConfChangeType.CONF_CHANGE_REMOVE_NODE, record: { id } };
  }

  /**
   * Replaces a member's peer URLs, preserving their order. Rejects with KvError memberBadUrls,
   * memberNotFound, peerUrlExist or a timeout.
   */
  async memberUpdate({ id, peerURLs }: MemberUpdateRequest): Promise<MemberUpdateResponse> {
    const peerUrls = checkedPeerUrls(peerURLs);
    const change = { type: ConfChangeType.CONF_CHANGE_UPDATE_NODE, record: { id, peerUrls } };
    const { members } = await this.#changes.proposeInTurn(() => change);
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
      await this.#changes.proposeInTurn(() => this.#checkPromote(id));
      this.#promoted.add();
      return PeerPromoteResponse.create({ members: this.#options.live.state.members.records() });
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      if (error.code === 'notLeader') return PeerPromoteResponse.create({ notLeader: true });
      this.#countFailure(error.message);
      return PeerPromoteResponse.create({ error: error.message });
    }
  }

  #checkPromote(id: MemberId): CheckedChange {
    const { consensus, memberId } = this.#options;
    const leader = consensus.matchOf(memberId);
    if (leader === undefined) throw new KvError('notLeader');
    const learner = consensus.matchOf(id);
    if (learner === undefined) throw new KvError('memberNotFound');
    checkLearnerReady({ learner, leader });
    this.#changes.checkQuorum({ kind: 'promote', id });
    return { type: ConfChangeType.CONF_CHANGE_ADD_NODE, record: { id, isPromote: true } };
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
      if (id !== noMember && !isEpochRecord(id) && !members.has(id) && !members.wasRemoved(id)) return id;
      unixSeconds++;
    }
  }

  /** If a member's peer URLs may be those of a clone's original, so may its client URLs, which tools would call. */
  #members(): Member[] {
    const { live, usableUrls } = this.#options;
    return live.state.members
      .list()
      .map((one) => (usableUrls(one.peerURLs).length > 0 ? one : { ...one, clientURLs: [] }));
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
