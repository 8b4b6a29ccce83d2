/** Tracks which members a leader may consider absent: for the grace period, repeatedly, or for good. */
import type { MemberId } from '@quorate/base';
import { MessageType } from '@quorate/proto';
import { requestTimeoutMs } from '@quorate/server';
import type { SimCluster } from '../../cluster/sim-cluster.ts';

/** Covers clock drift and the polling intervals. */
const margin = 0.7;

export class Absences {
  /** The members that may lose their seat without a successor being promoted first. */
  readonly replaceable: Set<MemberId> = new Set();
  readonly #cluster: SimCluster;
  readonly #graceMs: number;
  /** For how long in total and how often each member has been absent for each observer, and when it last was. */
  readonly #outages = new Map<string, { readonly totalMs: number; readonly count: number; readonly atMs: number }>();
  /** The highest index that each member has acknowledged, and when it last had no reason to acknowledge more. */
  readonly #acknowledged = new Map<MemberId, { readonly index: number; readonly atMs: number }>();

  constructor(cluster: SimCluster, graceMs: number) {
    this.#cluster = cluster;
    this.#graceMs = graceMs;
    cluster.network.onDelivered(({ type, from, index, reject }) => {
      if (type === MessageType.MSG_APP_RESP && !reject && index > (this.#acknowledged.get(from)?.index ?? 0))
        this.#acknowledged.set(from, { index, atMs: cluster.scheduler.nowMs });
    });
  }

  /**
   * Records that `observers` could not reach a member for the last `forMs`. Each counts separately
   * too, because one long partition from a follower can overlap several outages that the leader sees.
   */
  add(id: MemberId, forMs: number, observers: readonly { readonly name: string }[]): void {
    const { nowMs } = this.#cluster.scheduler;
    for (const key of [`${id}`, ...observers.map(({ name }) => `${id} ${name}`)]) {
      const last = this.#outages.get(key) ?? { totalMs: 0, count: 0, atMs: Number.NEGATIVE_INFINITY };
      const [totalMs, count] = [last.totalMs + forMs, last.count + Number(nowMs - last.atMs > forMs)];
      this.#outages.set(key, { totalMs, count, atMs: nowMs });
      if (totalMs >= margin * this.#graceMs || count >= 3) this.replaceable.add(id);
    }
  }

  /** Whether a member has failed to acknowledge `neededIndex` for about the request timeout. Call it at every poll. */
  isStalled(id: MemberId, neededIndex: number): boolean {
    const { scheduler, config } = this.#cluster;
    const { index = 0, atMs = scheduler.nowMs } = this.#acknowledged.get(id) ?? {};
    this.#acknowledged.set(id, { index, atMs: index < neededIndex ? atMs : scheduler.nowMs });
    return index < neededIndex && scheduler.nowMs - atMs >= margin * requestTimeoutMs(config);
  }

  clear(): void {
    this.#outages.clear();
    this.replaceable.clear();
  }
}
