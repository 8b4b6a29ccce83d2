/**
 * Checks once per second for a missing leader, unreachable peers, a slow disk, clock skew, and
 * clients that leak watches or leases.
 */
import { type Clock, formatId, type MemberId, type Meter, noMember, type Problem, type Problems } from '@quorate/base';
import type { Member } from '@quorate/proto';
import type { Wal } from '@quorate/wal';
import type { PeerTransport } from '../peers/peer-transport.ts';
import { type ClientLoad, manyLeases, manyWatches } from './busy-clients.ts';
import { clockDifference } from './clock-difference.ts';
import { missingLeader } from './missing-leader.ts';
import { slowDisk } from './slow-disk.ts';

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
