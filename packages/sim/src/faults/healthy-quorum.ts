/**
 * Checks liveness under lasting faults, as TigerBeetle's simulator does. Only a quorum is healed, and
 * all other faults stay in place. That quorum must elect a leader, keep it, and serve requests.
 */
import type { Random } from '@quorate/base';
import { chance, shuffled } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { FaultInjector } from './injector.ts';

/** Time limit for each step toward recovery. It covers the longest backoffs and request timeouts. */
export const recoveryLimitMs = 60_000;

export class HealthyQuorum {
  readonly #cluster: SimCluster;
  readonly #injector: FaultInjector;
  #members: readonly SimMember[];

  /** Heals a random quorum, or every member if `isWholeCluster`. */
  constructor(cluster: SimCluster, injector: FaultInjector, random: Random, isWholeCluster: boolean) {
    this.#cluster = cluster;
    this.#injector = injector;
    // Without pre-vote, Raft does not protect a quorum from a partially connected member.
    this.#members = isWholeCluster || !cluster.config.preVote ? cluster.members : drawQuorum(cluster, random);
    this.#heal();
  }

  get members(): readonly SimMember[] {
    return this.#members;
  }

  /** Resolves once the quorum has followed one of its members for two election timeouts. */
  async elect(): Promise<void> {
    const { scheduler, config } = this.#cluster;
    let known: string | undefined;
    let sinceMs = 0;
    const missing = (): string | undefined => {
      this.#admitOutsideLeader();
      const leader = this.#cluster.leaderOf(this.#members);
      const current = leader === undefined ? undefined : `${leader.name} ${leader.term}`;
      if (current !== known) [known, sinceMs] = [current, scheduler.nowMs];
      return known !== undefined && scheduler.nowMs - sinceMs >= 2 * config.electionMs ? undefined : 'a stable leader';
    };
    await this.#cluster.waitFor(missing, recoveryLimitMs);
  }

  /** Ends all remaining faults. */
  healAll(): void {
    this.#members = this.#cluster.members;
    this.#heal();
  }

  #heal(): void {
    const { members, trace } = this.#cluster;
    const isAll = this.#members.length === members.length;
    const names = this.#members.map(({ name }) => name).join(', ');
    trace.addFault(isAll ? 'all faults end' : `the faults among ${names} end; all others stay in place`);
    this.#injector.heal(isAll ? undefined : this.#members);
  }

  /**
   * Heals a leader outside the quorum that works and exchanges messages with a quorum of its own.
   * Raft has no reason to replace it, even though some healthy members may not reach it.
   */
  #admitOutsideLeader(): void {
    const { members, network } = this.#cluster;
    const works = ({ running, conditions }: SimMember): boolean => running !== undefined && !conditions.isPaused;
    for (const leader of members) {
      if (this.#members.includes(leader) || !works(leader) || !leader.running!.leadership.isLeader) continue;
      const followers = members.filter(
        (member) =>
          works(member) && network.connects(leader.url, member.url) && network.connects(member.url, leader.url),
      );
      if (leader.conditions.isDiskStalled || followers.length <= members.length / 2) continue;
      this.#members = [...this.#members, leader];
      this.#heal();
    }
  }
}

/** Picks a minimal quorum, which often includes the leader so that its state is not reset. */
function drawQuorum(cluster: SimCluster, random: Random): SimMember[] {
  const leader = chance(random, 50) ? cluster.leader() : undefined;
  const rankOf = (member: SimMember): number => (member === leader ? 0 : 1);
  const ranked = shuffled(random, cluster.members).sort((a, b) => rankOf(a) - rankOf(b));
  const quorum = ranked.slice(0, Math.floor(ranked.length / 2) + 1);
  return cluster.members.filter((member) => quorum.includes(member));
}
