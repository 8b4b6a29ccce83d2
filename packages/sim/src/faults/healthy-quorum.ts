/**
 * Checks liveness under lasting faults, as TigerBeetle's simulator does. Only a quorum is healed,
 * and all other faults stay in place. That quorum must elect a leader, keep it, and serve requests.
 * No further crash or election is allowed, so none can hide an operation that is stuck.
 */
import type { Random } from '@quorate/base';
import { services } from '@quorate/proto';
import type { Member } from '@quorate/server';
import { chance, pick, shuffled } from '../cluster/random.ts';
import { probe } from '../cluster/requests.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { linksBetween } from '../cluster/sim-network.ts';
import type { FaultInjector } from './injector.ts';
import { describeLinks, namesOf } from './network-faults.ts';

const pollMs = 100;

export class HealthyQuorum {
  readonly #cluster: SimCluster;
  readonly #injector: FaultInjector;
  readonly #changesMembers: boolean;
  #members: readonly SimMember[];
  /** The leader that must stay in office, if nothing that happened earlier can still depose it. */
  #kept: { readonly leader: SimMember; readonly term: number } | undefined;
  /** The last leader with a stalled disk that was sent a write. */
  #probed: Member | undefined;
  #isWatching = true;

  /** Heals a random quorum. While members are added or removed, it heals all of them. */
  constructor(cluster: SimCluster, injector: FaultInjector, random: Random, changesMembers: boolean) {
    this.#cluster = cluster;
    this.#injector = injector;
    this.#changesMembers = changesMembers;
    // Without pre-vote, Raft does not protect a quorum from a partially connected member.
    this.#members = changesMembers || !cluster.config.preVote ? cluster.members : drawQuorum(cluster, random);
    this.#cutOutsiders(random);
    // The same leader must retry, since no election follows.
    cluster.network.snapshotsToBreak = pick(random, [0, 1, 1]);
    if (cluster.network.snapshotsToBreak > 0) cluster.trace.addFault('the next snapshot stream will break');
    this.#heal();
    cluster.spawn(this.#watch());
  }

  get members(): readonly SimMember[] {
    return this.#members;
  }

  /** Resolves once the quorum has followed one of its members for two election timeouts. */
  async elect(): Promise<void> {
    const cluster = this.#cluster;
    const { scheduler, config } = cluster;
    let known: string | undefined;
    let sinceMs = 0;
    await cluster.waitFor(() => {
      const leader = cluster.leaderOf(this.#members);
      const current = leader === undefined ? undefined : `${leader.name} ${leader.term}`;
      if (current !== known) [known, sinceMs] = [current, scheduler.nowMs];
      return known !== undefined && scheduler.nowMs - sinceMs >= 2 * config.electionMs ? undefined : 'a stable leader';
    });
    this.#keepLeader();
  }

  /** Requires that every member of the quorum serves, and that deposed leaders step down. */
  async serve(): Promise<void> {
    const cluster = this.#cluster;
    const { kv } = services;
    if (this.#changesMembers) return;
    const serves = async (member: SimMember): Promise<void> => {
      await cluster.retry(`a write on ${member.name}`, () =>
        cluster.requests.send(member, kv.methods.deleteRange, probe),
      );
      await cluster.retry(`a read on ${member.name}`, () => cluster.requests.send(member, kv.methods.range, probe));
    };
    await Promise.all(this.#members.map(serves));
    await cluster.waitFor(() => {
      const leader = cluster.leader();
      const deposed = cluster.members.find(
        (member) => member !== leader && member.serving?.leadership.isLeader === true,
      );
      return deposed === undefined ? undefined : `${deposed.name} to step down`;
    });
  }

  /** Ends all remaining faults. The returning members must not depose the leader. */
  healAll(): void {
    if (this.#members.length === this.#cluster.members.length) return;
    this.#members = this.#cluster.members;
    this.#heal();
  }

  /**
   * Cuts links of a minority in the converged cluster, and restores them. Its logs are current, so
   * only pre-vote and the leader's lease keep it from deposing the leader.
   */
  async disturbMinority(random: Random): Promise<void> {
    const cluster = this.#cluster;
    const { members, config } = cluster;
    this.#keepLeader();
    const leader = this.#kept?.leader;
    if (leader === undefined || !config.preVote || members.length < 3) return;
    const followers = members.filter((member) => member !== leader);
    const minority = shuffled(random, followers).slice(0, Math.floor((members.length - 1) / 2));
    const links = minority
      .flatMap((one) => linksBetween([one], members))
      .filter((link) => chance(random, link.includes(leader) ? 80 : 25));
    const forMs = 3 * config.electionMs;
    cluster.trace.addFault(`the links ${describeLinks(links)} are cut for ${forMs} ms`);
    this.#injector.disturb(links, { isCut: true }, forMs);
    await cluster.scheduler.sleep(forMs + config.electionMs);
    await cluster.converge();
  }

  /** Allows leader changes again. */
  release(): void {
    this.#checkLeader();
    this.#isWatching = false;
  }

  /** Gives some members outside the quorum a lasting partition, since most faults end quickly. */
  #cutOutsiders(random: Random): void {
    const { members, trace } = this.#cluster;
    for (const outsider of members.filter((member) => !this.#members.includes(member) && chance(random, 60))) {
      const [outbound, inbound] = [pick(random, [0, 50, 100, 100]), pick(random, [0, 50, 100, 100])];
      const links = linksBetween([outsider], members).filter(([from]) =>
        chance(random, from === outsider ? outbound : inbound),
      );
      if (links.length === 0) continue;
      trace.addFault(`the links ${describeLinks(links)} are cut`);
      // Healing the quorum makes the condition permanent.
      this.#injector.disturb(links, { isCut: true }, 1);
      if (chance(random, 30)) this.#transferTo(outsider);
    }
  }

  /** Starts a leadership transfer that probably cannot finish, and must not block the quorum. */
  #transferTo({ name, id }: SimMember): void {
    const { requests, trace } = this.#cluster;
    const leader = this.#cluster.leader();
    if (leader === undefined || id === undefined || !this.#members.includes(leader)) return;
    trace.addFault(`${leader.name} is asked to transfer leadership to ${name}`);
    void requests.moveLeader(leader, id);
  }

  #keepLeader(): void {
    const leader = this.#cluster.leaderOf(this.#members)!;
    const { highestTerm } = this.#cluster.network.raftCheckerOf(leader.running!.identity);
    const isIntact = this.#members.every(({ volume }) => volume.defect === undefined);
    if (highestTerm <= leader.term && isIntact && !this.#changesMembers) this.#kept ??= { leader, term: leader.term };
  }

  #heal(): void {
    const { members, trace } = this.#cluster;
    const isAll = this.#members.length === members.length;
    trace.addFault(
      isAll ? 'all faults end' : `the faults among ${namesOf(this.#members)} end; all others stay in place`,
    );
    this.#injector.heal(isAll ? undefined : this.#members);
  }

  async #watch(): Promise<void> {
    while (this.#isWatching) {
      this.#checkLeader();
      this.#admitOutsideLeader();
      await this.#cluster.scheduler.sleep(pollMs);
    }
  }

  #checkLeader(): void {
    if (this.#kept === undefined) return;
    const { leader, term } = this.#kept;
    if (leader.term === term && leader.running?.leadership.isLeader === true) return;
    throw new Error(`${leader.name} lost the leadership of term ${term} although its quorum was healthy`);
  }

  /**
   * Heals a leader outside the quorum that works and exchanges messages with a quorum of its own.
   * Raft has no reason to replace it, even though some healthy members may not reach it.
   */
  #admitOutsideLeader(): void {
    const { members, network, requests } = this.#cluster;
    const leader = this.#cluster.leader();
    if (leader?.serving === undefined || this.#members.includes(leader)) return;
    if (leader.conditions.isDiskStalled) {
      // It must hand over, but notices the stall only when it writes.
      if (this.#probed !== leader.serving) void requests.send(leader, services.kv.methods.deleteRange, probe);
      this.#probed = leader.serving;
      return;
    }
    const followers = members.filter(({ serving, url }) => serving && !network.isPartitioned(leader.url, url));
    if (followers.length <= members.length / 2) return;
    this.#members = [...this.#members, leader];
    this.#heal();
  }
}

/**
 * Picks a minimal quorum. It usually includes the leader, so that its state is not reset, and
 * otherwise leaves it with the lasting faults.
 */
function drawQuorum(cluster: SimCluster, random: Random): SimMember[] {
  const leader = cluster.leader();
  const leaderRank = chance(random, 60) ? -1 : 1;
  // A store can only be rebuilt from a quorum of the other members.
  const rankOf = (member: SimMember): number => (member.needsRebuild ? 2 : member === leader ? leaderRank : 0);
  const ranked = shuffled(random, cluster.members).sort((a, b) => rankOf(a) - rankOf(b));
  const quorum = ranked.slice(0, Math.floor(ranked.length / 2) + 1);
  return cluster.members.filter((member) => quorum.includes(member));
}
