/** Tracks which members a leader may consider absent: for the grace period, repeatedly, or for good. */
import type { MemberId } from '@quorate/base';
import { type MemberRecord, MessageType } from '@quorate/proto';
import { requestTimeoutMs } from '@quorate/server';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { Replica } from './replica.ts';

/** Covers clock drift and the polling intervals. */
const margin = 0.7;
/** The absence that a restart counts as, because the leader can see one that falls between two polls. */
const restartMs = 200;

export class Absences {
  readonly #cluster: SimCluster;
  readonly #graceMs: number;
  readonly #replicas: readonly Replica[];
  readonly #replaceable = new Set<MemberId>();
  /** For how long in total and how often each member has been absent for each observer, and when it last was. */
  readonly #outages = new Map<string, { readonly totalMs: number; readonly count: number; readonly atMs: number }>();
  /** The highest index that each member has acknowledged, and when it last had no reason to acknowledge more. */
  readonly #acknowledged = new Map<MemberId, { readonly index: number; readonly atMs: number }>();

  /** `replicas` is the live list of all replicas. */
  constructor(cluster: SimCluster, graceMs: number, replicas: readonly Replica[]) {
    this.#cluster = cluster;
    this.#graceMs = graceMs;
    this.#replicas = replicas;
    cluster.network.onDelivered(({ type, from, index, reject }) => {
      if (type === MessageType.MSG_APP_RESP && !reject && index > (this.#acknowledged.get(from)?.index ?? 0))
        this.#acknowledged.set(from, { index, atMs: cluster.scheduler.nowMs });
    });
  }

  /** Whether a member may lose its seat without a successor being promoted first. */
  isReplaceable(id: MemberId): boolean {
    return this.#replaceable.has(id);
  }

  markReplaceable(id: MemberId): void {
    this.#replaceable.add(id);
  }

  /** Counts the last `sinceMs` for each member that is down, partitioned, or stalled before `appliedIndex`. */
  poll(members: readonly MemberRecord[], appliedIndex: number, sinceMs: number): void {
    const isPaused = ({ apps }: Replica): boolean => apps.some((app) => app.holdsLock && app.isPaused);
    const running = this.#replicas.filter((replica) => replica.sim.running !== undefined && !isPaused(replica));
    for (const { id, peerUrls } of members) {
      const own = running.find(({ sim }) => sim.id === id && peerUrls.includes(sim.url))?.sim;
      const isDown = this.#isStalled(id, own?.running?.leadership.isLeader ? 0 : appliedIndex) || own === undefined;
      const observers = running.filter(({ sim }) => isDown || this.#cluster.network.isPartitioned(sim.url, own.url));
      if (isDown || observers.length > 0) this.#add(id, sinceMs, observers);
    }
  }

  restarted(id: MemberId): void {
    this.#add(id, restartMs, this.#replicas);
  }

  clear(): void {
    this.#outages.clear();
    this.#replaceable.clear();
  }

  /**
   * Records that `observers` could not reach a member for the last `forMs`. Each counts separately
   * too, because one long partition from a follower can overlap several outages that the leader sees.
   */
  #add(id: MemberId, forMs: number, observers: readonly Replica[]): void {
    const { nowMs } = this.#cluster.scheduler;
    for (const key of [`${id}`, ...observers.map(({ name }) => `${id} ${name}`)]) {
      const last = this.#outages.get(key) ?? { totalMs: 0, count: 0, atMs: Number.NEGATIVE_INFINITY };
      const [totalMs, count] = [last.totalMs + forMs, last.count + Number(nowMs - last.atMs > forMs)];
      this.#outages.set(key, { totalMs, count, atMs: nowMs });
      if (totalMs >= margin * this.#graceMs || count >= 3) this.#replaceable.add(id);
    }
  }

  /** Whether a member has failed to acknowledge `neededIndex` for about the request timeout. Call it at every poll. */
  #isStalled(id: MemberId, neededIndex: number): boolean {
    const { scheduler, config } = this.#cluster;
    const { index = 0, atMs = scheduler.nowMs } = this.#acknowledged.get(id) ?? {};
    this.#acknowledged.set(id, { index, atMs: index < neededIndex ? atMs : scheduler.nowMs });
    return index < neededIndex && scheduler.nowMs - atMs >= margin * requestTimeoutMs(config);
  }
}
