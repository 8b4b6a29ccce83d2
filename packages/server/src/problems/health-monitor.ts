/**
 * Checks once per second for a missing leader, unreachable peers, a slow disk, clock skew, and
 * clients that leak watches or leases.
 */
import { type Clock, formatId, type MemberId, type Meter, noMember, type Problem, type Problems } from '@quorate/base';
import type { Member } from '@quorate/proto';
import type { Wal, WriteStats } from '@quorate/wal';
import { unresolved } from '../peers/peer-outage.ts';
import type { PeerTransport } from '../peers/peer-transport.ts';
import { type ClientLoad, manyLeases, manyWatches } from './busy-clients.ts';

export interface HealthMonitorOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly meter: Meter;
  readonly problems: Problems;
  readonly peers: Pick<PeerTransport, 'connectedSinceMs' | 'conditionOf'>;
  readonly leader: () => MemberId;
  /** Returns the member list, which is empty while no state is open. */
  readonly members: () => readonly Member[];
  readonly wal: Pick<Wal, 'latency' | 'syncStartedAtMs'>;
  readonly watches: ClientLoad;
  readonly leases: ClientLoad;
  /** Interval between ticks. */
  readonly tickMs: number;
}

const checkIntervalMs = 1_000;
/** For this long after a process stall, individual slow writes are not attributed to the disk. */
const pauseCountsMs = 120_000;
/**
 * How long a disconnected peer's clock offset is still reported. Disconnecting does not fix a
 * clock.
 */
const clockCountsMs = 60_000;
/** A tick this late indicates a process stall, which also inflates the measured write latency. */
const lateTickMs = 50;

/** The clock of another member. */
interface OtherClock {
  readonly name: string;
  /** How far the peer's clock is ahead of the local clock. */
  readonly aheadMs: number;
}

/** Maximum tolerated clock skew, as in etcd. */
const clockSkewMsMax = 1_000;

/** Another voter as this member sees it. */
interface Voter {
  readonly name: string;
  /** Why the voter is unreachable (empty if unknown), or undefined if it is reachable. */
  readonly outage: string | undefined;
}

/** Grace period that covers a normal election, which takes 1 to 2 seconds. */
const leaderlessGraceMs = 5_000;
/** Time needed to detect that a silent connection is dead. */
const silenceMs = 15_000;
const leaderlessRepeatMs = 60_000;

interface Leaderless {
  readonly forMs: number;
  readonly others: readonly Voter[];
  /** False if this member is a learner. */
  readonly hasVote: boolean;
}

/** A warning needs at least 5 slow writes that make up at least 10% of all writes. */
const slowWritesMin = 5;
const slowWritesShare = 0.1;
/** As in etcd, a single write that takes longer than this triggers a warning. */
const verySlowMs = 1_000;

const slowDiskAdvice =
  "look for other processes that write to this disk, and for work that fills libuv's thread pool in this one; if the disk stays slow, move --wal-dir or replace this member";

interface DiskLatency {
  readonly latency: WriteStats;
  /** Elapsed time of the write in progress. */
  readonly hangsMs: number;
  /** Whether the whole process stalled recently, which also delays individual writes. */
  readonly wasPaused: boolean;
  /** Number of brief process stalls. Each may have inflated the measured latency of one write. */
  readonly delays: number;
  /** Only the leader's disk delays every write; a single slow follower delays none. */
  readonly isLeader: boolean;
}

export class HealthMonitor {
  readonly #options: HealthMonitorOptions;
  #checkedMs: number;
  #pausedMs = Number.NEGATIVE_INFINITY;
  #tickedMs: number;
  /** Times of recent late ticks, oldest first. */
  readonly #lateTicks: number[] = [];
  #leaderlessSinceMs: number | undefined;
  #diskProblem: Problem | undefined;
  readonly #clocksSeen = new Map<MemberId, { readonly aheadMs: number; readonly atMs: number }>();

  constructor(options: HealthMonitorOptions) {
    this.#options = options;
    this.#checkedMs = options.clock.nowMs();
    this.#tickedMs = this.#checkedMs;
  }

  /** Called on every tick. */
  tick(): void {
    const nowMs = this.#options.clock.nowMs();
    if (nowMs - this.#tickedMs >= this.#options.tickMs + lateTickMs) this.#lateTicks.push(nowMs);
    this.#tickedMs = nowMs;
    const passedMs = nowMs - this.#checkedMs;
    if (passedMs < checkIntervalMs) return;
    if (passedMs > 1.5 * checkIntervalMs) this.#pausedMs = nowMs;
    this.#checkedMs = nowMs;
    this.#check(nowMs);
  }

  #check(nowMs: number): void {
    const { problems, memberId, watches, leases, members } = this.#options;
    const all = members();
    const others = all.filter(({ id }) => id !== memberId);
    const hasVote = all.find(({ id }) => id === memberId)?.isLearner === false;
    problems.report('leader', this.#leader(nowMs, others, hasVote));
    problems.report('disk of the log', this.#disk(nowMs));
    problems.report('clocks', this.#clocks(nowMs, others));
    problems.report('peers', this.#unreachable(others));
    problems.report('watches', manyWatches(watches));
    problems.report('leases', manyLeases(leases));
  }

  #leader(nowMs: number, others: readonly Member[], hasVote: boolean): Problem | undefined {
    const { leader } = this.#options;
    if (leader() !== noMember) {
      this.#leaderlessSinceMs = undefined;
      return undefined;
    }
    this.#leaderlessSinceMs ??= nowMs;
    const voters = others
      .filter(({ isLearner }) => !isLearner)
      .map((member) => ({ name: nameOf(member), outage: this.#outageOf(member) }));
    return missingLeader({ forMs: nowMs - this.#leaderlessSinceMs, others: voters, hasVote });
  }

  #disk(nowMs: number): Problem | undefined {
    const { leader, memberId, wal } = this.#options;
    const { latency, syncStartedAtMs } = wal;
    const hangsMs = syncStartedAtMs === undefined ? 0 : nowMs - syncStartedAtMs;
    while (this.#lateTicks[0]! < nowMs - pauseCountsMs) this.#lateTicks.shift();
    const wasPaused = nowMs - this.#pausedMs < pauseCountsMs;
    const [recent, delays, isLeader] = [latency.recent(nowMs), this.#lateTicks.length, leader() === memberId];
    this.#diskProblem = slowDisk({ latency: recent, hangsMs, wasPaused, delays, isLeader }, this.#diskProblem);
    return this.#diskProblem;
  }

  #clocks(nowMs: number, others: readonly Member[]): Problem | undefined {
    const { meter, peers } = this.#options;
    const clocks = others.flatMap((member) => {
      const isConnected = peers.connectedSinceMs(member.id) !== undefined;
      const aheadMs = isConnected ? peers.conditionOf?.(member.id).clockAheadMs : undefined;
      if (aheadMs !== undefined) {
        meter.gauge({ ...clockMetric, labels: { To: formatId(member.id) } }).set(aheadMs / 1_000);
        this.#clocksSeen.set(member.id, { aheadMs, atMs: nowMs });
      }
      const seen = this.#clocksSeen.get(member.id);
      return seen !== undefined && nowMs - seen.atMs < clockCountsMs
        ? [{ name: nameOf(member), aheadMs: seen.aheadMs }]
        : [];
    });
    return clockDifference(clocks);
  }

  /** Reports unreachable peers without logging them, because the transport already does. */
  #unreachable(others: readonly Member[]): Problem | undefined {
    const unreachable = others.flatMap((member) => {
      const outage = this.#outageOf(member);
      return outage ? [`${nameOf(member)} (${outage})`] : [];
    });
    if (unreachable.length === 0) return undefined;
    const facts = { unreachable: unreachable.join(', ') };
    return { level: 'warn', message: 'members cannot be reached', facts, isLogged: true };
  }

  /**
   * Returns the outage reason, which is empty if unknown, or undefined if the member is connected.
   */
  #outageOf({ id }: Member): string | undefined {
    const { peers } = this.#options;
    return peers.connectedSinceMs(id) === undefined ? (peers.conditionOf?.(id).outage ?? '') : undefined;
  }
}

const clockMetric = {
  name: 'quorate_peer_clock_ahead_seconds',
  help: 'Offset of the clock of a peer from the local clock; positive if the peer is ahead.',
};

function nameOf({ name, peerURLs }: Member): string {
  return name || peerURLs.join();
}

/**
 * Warns about clock skew between members. kvd does not depend on synchronized clocks, but
 * certificates, signed tokens and log correlation do.
 */
export function clockDifference(known: readonly OtherClock[]): Problem | undefined {
  const far = known.filter(({ aheadMs }) => Math.abs(aheadMs) > clockSkewMsMax).sort((a, b) => a.aheadMs - b.aheadMs);
  const middle = far[Math.floor(far.length / 2)];
  if (middle === undefined) return undefined;
  const names = far.map(({ name }) => name).join(', ');
  // If most peers differ, the local clock is the outlier.
  if (known.length > 1 && far.length > known.length / 2) {
    const advice = 'check time synchronization on this host';
    const facts = { aheadSeconds: seconds(-middle.aheadMs), others: names, advice };
    return { level: 'warn', message: 'the clock of this host differs from those of the other members', facts };
  }
  const advice = 'check time synchronization on that host';
  const facts = { member: names, aheadSeconds: seconds(middle.aheadMs), advice };
  return { level: 'warn', message: 'the clock of another member differs from that of this host', facts };
}

/** Explains why there is no leader and suggests a remedy. */
export function missingLeader({ forMs, others, hasVote }: Leaderless): Problem | undefined {
  if (forMs < leaderlessGraceMs) return undefined;
  const missing = others.filter(({ outage }) => outage !== undefined);
  const voters = others.length + Number(hasVote);
  const reached = voters - missing.length;
  const needed = Math.floor(voters / 2) + 1;
  const unreachable = missing.map(({ name, outage }) => (!outage ? name : `${name} (${outage})`)).join(', ');
  const facts = { forMs: Math.round(forMs), reached, needed, unreachable };
  if (reached >= needed) {
    if (forMs < silenceMs) return undefined;
    const message = 'no leader, so writes are blocked, although a quorum of members is connected';
    return { level: 'error', message, facts, repeatMs: leaderlessRepeatMs };
  }
  const message = 'no leader, so writes are blocked: this member cannot reach a quorum';
  return { level: 'error', message, facts: { ...facts, advice: adviceFor(missing) }, repeatMs: leaderlessRepeatMs };
}

/**
 * Returns a problem if WAL writes are slow. While the measurements are inconclusive, keeps the
 * previous problem, `before`, with updated figures.
 */
export function slowDisk(
  { latency, hangsMs, wasPaused, delays, isLeader }: DiskLatency,
  before?: Problem,
): Problem | undefined {
  const { writes, tookMs } = latency;
  const slow = Math.max(0, latency.slow - delays);
  const longestMs = Math.round(Math.max(latency.longestMs, hangsMs));
  const averageMs = Math.round(tookMs / Math.max(writes, 1));
  const facts = { slowWrites: slow, writes, averageMs, longestMs, advice: slowDiskAdvice };
  if (hangsMs > 10 * verySlowMs && !wasPaused) {
    return { level: 'error', message: 'the WAL disk is stalled: a write is not completing', facts };
  }
  const isMany = (count: number): boolean => count >= slowWritesMin && count >= slowWritesShare * writes;
  if (isMany(slow) || (longestMs > verySlowMs && !wasPaused)) {
    const message = `the WAL disk is slow${isLeader ? ', which delays every write' : ''}`;
    return { level: 'warn', message, facts };
  }
  const isUncertain = isMany(latency.slow) || longestMs > verySlowMs;
  return isUncertain && before !== undefined ? { ...before, facts: { ...facts, slowWrites: latency.slow } } : undefined;
}

function adviceFor(missing: readonly Voter[]): string {
  // A new learner knows no voters until a leader has sent it the member list.
  if (missing.length === 0) return "check that the cluster has a leader, and that it can reach this member's peer URL";
  return missing.every(({ outage }) => outage?.includes(unresolved))
    ? 'fix DNS resolution on this host, or the host names in the peer URLs'
    : 'start the missing members, or restore network connectivity to them';
}

function seconds(ms: number): number {
  return Math.round(ms / 100) / 10;
}
