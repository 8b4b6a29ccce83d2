/**
 * The invariants of a deployment:
 *
 * - There is one cluster, and each of its members runs in one process, on one data directory.
 * - A replica quarantines its data only if that is corrupt, rolled back or superseded.
 * - Deleting a disk never leaves the voters without a quorum of theirs.
 * - Every replica that is ready finds the last acknowledged write, and all are there at the end.
 *   A forced recovery gives up only the writes that its survivor did not have.
 */
import { formatId, type MemberId } from '@quorate/base';
import type { Change } from '@quorate/mvcc';
import type { MemberRecord } from '@quorate/proto';
import type { Member } from '@quorate/server';
import type { Quorate } from 'quorate/internal';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { MarkReached } from '../../cluster/sometimes.ts';
import type { Volume } from '../../cluster/volume.ts';
import { checkReadiness } from '../fleet/readiness-check.ts';
import type { Container } from './container.ts';

export class DeploymentChecks {
  readonly #cluster: SimCluster;
  readonly #quarantined: MarkReached;
  #clusterId: bigint | undefined;
  /** The data directory on which each member first started. */
  readonly #volumes = new Map<MemberId, Volume>();
  /** When each disk was deleted. */
  readonly #deleted = new Map<Volume, number>();
  /** When each disk was first used, or undefined once a replica has opened on it. */
  readonly #createdMs = new Map<Volume, number | undefined>();
  /** The most recent member list that any member has applied. */
  #latest: { readonly index: number; readonly members: readonly MemberRecord[] } = { index: 0, members: [] };
  #acknowledged: string[] = [];
  #writeCount = 0;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#quarantined = cluster.sometimes.declare('deployer: a replica quarantines its data', 12);
  }

  get members(): readonly MemberRecord[] {
    return this.#latest.members;
  }

  votersAmong(containers: readonly Container[]): Container[] {
    const volumes = this.#voters().map(({ id }) => this.#volumes.get(id));
    return containers.filter(({ spec }) => volumes.includes(spec.volume));
  }

  isMember(id: MemberId | undefined): boolean {
    return this.members.some((member) => member.id === id);
  }

  /** Records that the contents of `volume` were replaced with those of `snapshot`. */
  restored(volume: Volume, snapshot: Volume): void {
    for (const [id, known] of this.#volumes) if (known === volume) this.#volumes.set(id, snapshot);
  }

  /**
   * Continues with the history of a member that has been forced to be the only one. The revisions
   * that it `replayed` from its log include those that were never committed.
   */
  recovered({ identity, state, appliedIndex }: Member, replayed: ReadonlyMap<number, readonly Change[]>): void {
    const { truth, network, scheduler } = this.#cluster;
    network.branches.fork(identity.memberId);
    truth.rollBack(state.store.currentRevision - replayed.size);
    for (const [revision, changes] of replayed) truth.record('the survivor', revision, changes, scheduler.nowMs);
    this.#acknowledged = this.#acknowledged.filter((key) => truth.at(key, truth.lastRevision) !== undefined);
    this.#latest = { index: appliedIndex, members: state.members.records() };
  }

  started({ sim, spec }: Container, { identity }: Member): void {
    const { clusterId, memberId } = identity;
    this.#clusterId ??= clusterId;
    if (clusterId !== this.#clusterId) this.#cluster.scheduler.report(`${sim.name} runs a member of a second cluster`);
    if (!this.#volumes.has(memberId)) this.#volumes.set(memberId, spec.volume);
    // A copy of a removed member is harmless, because it only finds out that it was removed.
    const isListed = this.members.length === 0 || this.isMember(memberId);
    if (isListed && this.#volumes.get(memberId) !== spec.volume) {
      this.#cluster.scheduler.report(`${sim.name} runs member ${formatId(memberId)} on a second data directory`);
    }
  }

  quarantined({ sim, spec }: Container): void {
    this.#quarantined();
    const isExplained = spec.volume.defect !== undefined || this.#cluster.network.branches.isSuperseded(sim.id);
    if (!isExplained) this.#cluster.scheduler.report(`${sim.name} quarantines intact data`);
  }

  created({ spec: { volume } }: Container): void {
    if (!this.#createdMs.has(volume)) this.#createdMs.set(volume, this.#cluster.scheduler.nowMs);
  }

  opened({ sim, spec }: Container, containers: readonly Container[]): void {
    const createdMs = this.#createdMs.get(spec.volume);
    this.#createdMs.set(spec.volume, undefined);
    if (createdMs === undefined) return;
    this.observe(containers);
    const voters = this.#voters().map(({ id }) => id);
    const lostMs = (id: MemberId): number | undefined => this.#deleted.get(this.#volumes.get(id)!);
    this.#cluster.scheduler.report(checkReadiness(sim.name, createdMs, voters, lostMs));
  }

  observe(containers: readonly Container[]): void {
    for (const { sim } of containers) {
      const member = sim.running;
      if (member?.isServing !== true || member.appliedIndex <= this.#latest.index) continue;
      if (this.#cluster.network.branches.isSuperseded(member.identity.memberId)) continue;
      this.#latest = { index: member.appliedIndex, members: member.state.members.records() };
    }
  }

  deleted(volume: Volume, remaining: readonly Container[]): void {
    this.observe(remaining);
    this.#deleted.set(volume, this.#cluster.scheduler.nowMs);
    const voters = this.#voters();
    const lost = voters.filter(({ id }) => this.#deleted.has(this.#volumes.get(id)!));
    if (2 * lost.length >= voters.length)
      this.#cluster.scheduler.report(`the disks of ${lost.length} of ${voters.length} voters are gone`);
  }

  /** Rejects if the call fails, which is not a violation. */
  async read(name: string, db: Quorate): Promise<void> {
    const last = this.#acknowledged.at(-1);
    if (last === undefined || (await db.text.get(last)) !== undefined) return;
    if (this.#acknowledged.includes(last))
      this.#cluster.scheduler.report(`${name} serves a second cluster, which does not have ${last}`);
  }

  /** `isExcused` tells whether the acknowledgment may have come from a superseded cluster. */
  async write(db: Quorate, isExcused: () => boolean = () => false): Promise<void> {
    const key = `deployer/${++this.#writeCount}`;
    await db.text.put(key, 'written');
    if (!isExcused()) this.#acknowledged.push(key);
  }

  lostWrites(): string[] {
    const { truth } = this.#cluster;
    return this.#acknowledged
      .filter((key) => truth.at(key, truth.lastRevision) === undefined)
      .map((key) => `${key} is lost`);
  }

  #voters(): MemberRecord[] {
    return this.members.filter(({ isLearner }) => !isLearner);
  }
}
