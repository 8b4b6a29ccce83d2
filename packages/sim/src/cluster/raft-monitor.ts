/**
 * Checks the rules on which Raft's liveness depends, by comparing a member's messages with its
 * state. Breaking one rarely stalls a cluster for good, because the next election hides it.
 */
import { conflictsWith } from '@quorate/apply';
import type { MemberId } from '@quorate/base';
import { type LogHistory, type Message, MessageType } from '@quorate/proto';
import type { Member } from '@quorate/server';
import { getOrInsert } from './maps.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SimMember } from './sim-member.ts';

/** A delivered pre-vote request. */
interface PreVote {
  /** The voter's term after it handled the request, or Infinity if that is unknown. */
  term: number;
  mustBeGranted: boolean;
  /** Sets both fields from the voter's state. Undefined once its turn is over. */
  classify: (() => void) | undefined;
}

/** What is tracked for one run of a member. */
class Observation {
  /** Arrival times of the heartbeats since the last response, by leader. */
  readonly owed = new Map<MemberId, Set<number>>();
  /** The latest term in which it was seen to lead. */
  ledTerm = 0;
  /** Ticks that it has spent as a leader. */
  ticks = 0;
  /** The value of `ticks` when the last message from each peer arrived. */
  readonly heardAt = new Map<MemberId, number>();
}

/** A member that has not compared histories with a leader yet responds by requesting that leader's. */
const responseTypes: number[] = [MessageType.MSG_HEARTBEAT_RESP, MessageType.MSG_APP_RESP, MessageType.MSG_HISTORY_REQ];

export class RaftMonitor {
  readonly #cluster: SimCluster;
  readonly #observations = new WeakMap<Member, Observation>();
  /**
   * Requests by voter and candidate. Some are ignored, so a response removes the oldest, and may
   * belong to any of them.
   */
  readonly #preVotes = new Map<string, PreVote[]>();

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    cluster.network.onSent((message, from) => this.#sent(message, this.#hostOf(message.from, from)));
    cluster.network.onDelivered((message, to) => this.#delivered(message, this.#hostOf(message.to, to)));
  }

  /**
   * Names a member that ignores heartbeats, even those of a deposed leader. It may coalesce those
   * that arrive together, and drop one duplicate response.
   */
  get missingResponse(): string | undefined {
    const host = this.#cluster.members.find(
      ({ running }) => running && [...this.#observationOf(running).owed.values()].some(({ size }) => size > 1),
    );
    return host && `${host.name} to respond to a heartbeat`;
  }

  #sent(message: Message, host: SimMember | undefined): void {
    const { type, from, to, term, reject } = message;
    if (type === MessageType.MSG_PRE_VOTE_RESP) {
      const requests = this.#preVotesOf(from, to);
      // A response that needs no sync is sent within the turn.
      for (const request of requests) request.classify?.();
      const possible = requests.filter((request) => request.term >= term);
      requests.shift();
      if (reject && possible.length > 0 && possible.every(({ mustBeGranted }) => mustBeGranted))
        this.#cluster.scheduler.report(
          `${host?.name} rejected a pre-vote in term ${term} from a candidate with a current log`,
        );
    }
    if (host === undefined) return;
    const observation = this.#observationOf(host.running!);
    if (responseTypes.includes(type)) observation.owed.delete(to);
    // The responses to different deposed leaders count as duplicates of each other.
    if (type === MessageType.MSG_APP_RESP && message.index === 0 && !reject) observation.owed.clear();
    if (type === MessageType.MSG_HEARTBEAT && term > observation.ledTerm) this.#watchLeader(host, observation, term);
  }

  #delivered(message: Message, host: SimMember | undefined): void {
    const { type, from, history } = message;
    if (type === MessageType.MSG_PRE_VOTE) this.#recordPreVote(message, host);
    if (host === undefined) return;
    const { owed, heardAt, ticks } = this.#observationOf(host.running!);
    heardAt.set(from, ticks);
    if (type !== MessageType.MSG_HEARTBEAT || host.serving?.state.members.has(from) !== true) return;
    if (canFollow(host.serving, history))
      owed.set(from, (owed.get(from) ?? new Set<number>()).add(this.#cluster.scheduler.nowMs));
  }

  #recordPreVote({ from, to, term, logTerm, index, history }: Message, host: SimMember | undefined): void {
    const request: PreVote = { term: Number.POSITIVE_INFINITY, mustBeGranted: false, classify: undefined };
    this.#preVotesOf(to, from).push(request);
    const voter = host?.running;
    if (voter === undefined) return;
    request.classify = () => {
      const status = voter.raftStatus;
      request.term = status.term;
      request.mustBeGranted =
        term > status.term && logTerm >= status.term && index >= status.lastIndex && canFollow(voter, history);
    };
    const afterTurn = (): void => {
      request.classify!();
      request.classify = undefined;
    };
    // The turn that handles the request is already scheduled.
    host!.process!.after(0, afterTurn);
  }

  /** Requires a leader to step down after two election timeouts without contact with a quorum. */
  #watchLeader(host: SimMember, observation: Observation, term: number): void {
    const leader = host.running!;
    const { heartbeatMs, electionMs } = host.config;
    const silentTicksMax = (2 * electionMs) / heartbeatMs + 3;
    // Like the leader's own ticks, these drift with its clock and stop during a pause.
    const clock = host.clock.forProcess(host.process!.guard);
    let known = { voters: '', sinceTicks: 0 };
    const tick = (): void => {
      const status = leader.raftStatus;
      if (host.running !== leader || status.term !== term || status.leader !== status.id) return;
      const { voters } = status.confState;
      const ticks = ++observation.ticks;
      if (voters.join() !== known.voters) known = { voters: voters.join(), sinceTicks: ticks };
      const isActive = (id: MemberId): boolean =>
        id === status.id || ticks - Math.max(known.sinceTicks, observation.heardAt.get(id) ?? 0) <= silentTicksMax;
      if (voters.filter(isActive).length <= voters.length / 2)
        this.#cluster.scheduler.report(
          `${host.name} still leads term ${term}, although it has lost contact with its quorum`,
        );
      clock.after(heartbeatMs, tick);
    };
    observation.ledTerm = term;
    clock.after(heartbeatMs, tick);
  }

  /** Returns the host at `url`, if the member `id` is running on it. */
  #hostOf(id: MemberId, url: string): SimMember | undefined {
    return this.#cluster.members.find((host) => host.running?.identity.memberId === id && host.url === url);
  }

  #observationOf(member: Member): Observation {
    return getOrInsert(this.#observations, member, () => new Observation());
  }

  #preVotesOf(voter: MemberId, candidate: MemberId): PreVote[] {
    return getOrInsert(this.#preVotes, `${voter} ${candidate}`, () => []);
  }
}

/** A member ignores a leader, and rejects a candidate, whose history conflicts with its own. */
function canFollow(member: Member, history: LogHistory | undefined): boolean {
  return history === undefined || !conflictsWith(member.logHistory, history);
}
