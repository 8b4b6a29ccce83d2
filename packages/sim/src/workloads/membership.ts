/**
 * Changes the membership like an operator: adds voters, adds and promotes learners, and removes
 * members, including the leader. Every change must eventually succeed. A removed member that
 * restarts must learn of its removal without disrupting the others. Concurrent changes through
 * different members must not bypass the strict check.
 */
import { formatId, type MemberId } from '@quorate/base';
import { type Member as MemberInfo, type MethodInfo, services } from '@quorate/proto';
import { chance, logUniform, pick } from '../cluster/random.ts';
import { isAmbiguous, type Result } from '../cluster/requests.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { MarkReached } from '../cluster/sometimes.ts';
import { laggingFailover, leaderFaults } from '../faults/compound-faults.ts';
import { BaseWorkload } from './base-workload.ts';
import { expectStableEpochs, forceAlone, replayFault } from './replays.ts';
import type { WorkloadContext, WorkloadType } from './workload.ts';

const { memberAdd, memberPromote, memberRemove, memberUpdate, memberList } = services.cluster.methods;
const sizeMax = 5;
const retryMs = 200;

export const membershipWorkload: WorkloadType = {
  name: 'membership',
  changesMembers: true,
  sizes: [1, 2, 2, 3, 3, 3, 4],
  faults: [...leaderFaults, replayFault],
  settings: (random) => ({ strictReconfigCheck: chance(random, 40), maxLearners: 2 }),
  start: (context) => new Operator(context),
};

export class Operator extends BaseWorkload {
  /** Removed members, which keep their data. */
  readonly #removed: SimMember[] = [];
  /** URLs that an attempt with an unknown outcome could add again, so they are not removed. */
  readonly #ambiguousUrls = new Set<string>();
  readonly #removedLeader = this.sometimes('membership: the leader is removed', 10);
  readonly #promoted = this.sometimes('membership: a learner is promoted during the faults', 10);
  #addedCount = 0;
  #absentCount = 0;
  #current: string | undefined = 'a leader';

  /** `plan` makes the changes. Default: random ones. */
  constructor(context: WorkloadContext, plan?: () => Promise<void>) {
    super(context);
    context.cluster.spawn(this.#run(plan ?? this.#randomPlan()));
  }

  waitingFor(): string | undefined {
    return this.#current;
  }

  /** Restarts all removed members with their old data, and checks that they stay out. */
  async check(): Promise<string[]> {
    const { cluster, scheduler } = this.context;
    const list = await cluster.retry('the member list', () => this.#send(memberList, { linearizable: true }));
    const [listed, expected] = [list.members, cluster.members].map((all) => String(all.map(({ id }) => id).sort()));
    if (listed !== expected) return [`the members are ${listed}, expected ${expected}`];
    const checker = cluster.network.raftCheckerOf(cluster.members[0]!.running!.identity);
    const leader = cluster.leaderOf(cluster.members);
    const term = leader?.term;
    const isSettled = checker.highestTerm === term;
    for (const member of this.#removed) member.start();
    await cluster.waitFor(() =>
      this.#removed.find((member) => member.alive && !this.#isLost(member))?.name.concat(' to exit'),
    );
    await scheduler.sleep(cluster.config.electionMs);
    if (isSettled && leader?.term !== term) return ['removed members caused an election'];
    return this.#removed
      .filter((member) => !member.alive && !wasToldOfRemoval(member))
      .map(({ name, startError }) => `${name} exited with ${startError}`);
  }

  isRemovable({ url }: SimMember): boolean {
    return this.context.cluster.members.length > 1 && !this.#ambiguousUrls.has(url);
  }

  async #run(plan: () => Promise<void>): Promise<void> {
    const { cluster, scheduler, random } = this.context;
    while (cluster.leader() === undefined) await scheduler.sleep(retryMs);
    expectStableEpochs(cluster);
    if (cluster.members.length === 1 && chance(random, 50)) {
      cluster.truth.isForced = true;
      forceAlone(cluster.members[0]!);
    }
    await plan();
    // These never get a leader, so under a tiny budget their backlog would take minutes to time out.
    const hasTinyBudget = cluster.onBudget !== undefined;
    for (const member of this.#removed) if (hasTinyBudget && this.#isLost(member)) member.crash('power');
    this.#current = undefined;
  }

  #randomPlan(): () => Promise<void> {
    const { cluster, scheduler, random, injector } = this.context;
    const { members, sometimes } = cluster;
    const lostRace = sometimes.declare('membership: only some concurrent additions pass the strict check', 3);
    const restMs = logUniform(random, 100, 1_500);
    return async () => {
      // An election is hardest while the members disagree about who votes.
      const failover = { id: -1, atMs: 0, type: laggingFailover, seed: random.below(2 ** 32) };
      if (chance(random, 85)) injector.schedule([{ ...failover, trigger: 'CONF_CHANGE_ADD_NODE' }]);
      // The last change starts after the faults, and shows that no earlier one blocks it.
      for (let isLast = false; !isLast; await scheduler.sleep(random.below(restMs))) {
        // Removing one leader after another would keep the cluster from ever counting as healed.
        while (!injector.isInjecting && !this.isHealed) await scheduler.sleep(retryMs);
        isLast = this.isHealed;
        const victim = chance(random, 30) ? (cluster.leader() ?? members[0]!) : pick(random, members);
        const isRemovable = this.isRemovable(victim);
        const replaced = isRemovable && chance(random, 30) ? victim : undefined;
        if (members.length < sizeMax && (!isRemovable || chance(random, 60))) await this.add(replaced);
        else if (isRemovable) await this.remove(victim);
        // A sole voter may always add a second one, which would then have to start.
        const mayRace = cluster.config.strictReconfigCheck && members.length > 1 && this.#addedCount > 0;
        if (mayRace && chance(random, 50)) await this.#race(lostRace);
      }
    };
  }

  /** Adds a voter, directly or as a learner that is then promoted. Removes `replaced` before the promotion. */
  async add(replaced?: SimMember): Promise<void> {
    const { cluster, random, tally } = this.context;
    const name = `n${++this.#addedCount}`;
    const url = `http://${name}:2380`;
    const isLearner = chance(random, 70);
    // The response to an attempt may be lost. Check locally, since there may be no quorum now.
    const { id } = await this.#until(`${name} is added as a ${isLearner ? 'learner' : 'voter'}`, async () => {
      const known = this.#localList().find(({ peerURLs }) => peerURLs.includes(url));
      if (known !== undefined) return known;
      const { response, error } = await this.#send(memberAdd, { peerURLs: [url], isLearner });
      if (error !== undefined && isAmbiguous(error)) this.#ambiguousUrls.add(url);
      return response?.member;
    });
    tally('members added');
    // A learner's ports reject a removal, but these requests bypass their guards.
    const voters = [...cluster.members];
    await this.#join(name, url, id);
    if (replaced !== undefined) await this.remove(replaced, voters);
    if (!isLearner) return;
    await this.#until(`${name} is promoted`, async () => {
      const { error } = await this.#send(memberPromote, { id });
      if (error === undefined) return true;
      return this.#localList().some((member) => member.id === id && !member.isLearner) || undefined;
    });
    this.#promoted(!this.isHealed);
  }

  /** Starts the new member, retrying while the peers that it contacts are down. */
  async #join(name: string, url: string, id: MemberId): Promise<void> {
    const { cluster } = this.context;
    const joined = cluster.createMember({
      ...cluster.config,
      name,
      initialClusterState: 'existing',
      initialCluster: [
        { name, peerUrls: [url] },
        ...cluster.members.map((other) => ({ name: other.name, peerUrls: [other.url] })),
      ],
      advertiseClientUrls: [`http://${name}:2379`],
    });
    await this.#until(`${name} joins`, async () => {
      joined.start();
      return joined.id === id || undefined;
    });
    cluster.members.push(joined);
  }

  async remove(victim: SimMember, through?: readonly SimMember[]): Promise<void> {
    const { cluster, tally } = this.context;
    const wasLeader = victim === cluster.leader();
    const outcome = await this.#until(`${victim.name} is removed`, async () => {
      const list = (await this.#send(memberList, { linearizable: true })).response?.members;
      const known = list?.find(({ peerURLs }) => peerURLs.includes(victim.url));
      if (known === undefined) return list;
      return (await this.#send(memberRemove, { id: known.id }, through)).response;
    });
    tally('members removed');
    this.#removedLeader(wasLeader);
    victim.disarm();
    cluster.members.splice(cluster.members.indexOf(victim), 1);
    this.#removed.push(victim);
    // Only an acknowledged removal guarantees that its vote is no longer needed.
    if ('header' in outcome && chance(this.context.random, 50)) {
      if (victim.alive) victim.crash('power');
      return;
    }
    await this.#until(`${victim.name} has exited`, async () => {
      if (wasToldOfRemoval(victim) || this.#isLost(victim)) return true;
      victim.start();
      return undefined;
    });
  }

  /** Concurrently adds more voters that never start than the quorum allows, and removes them again. */
  async #race(lostRace: MarkReached): Promise<void> {
    const { cluster, random, scheduler } = this.context;
    const hosts = [...cluster.members];
    const urls = hosts.map(() => `http://absent${++this.#absentCount}:2380`);
    this.#current = 'concurrent additions';
    const add = async (host: SimMember, i: number): Promise<boolean> => {
      await scheduler.sleep(random.below(10));
      const { response } = await cluster.requests.send(host, memberAdd, { peerURLs: [urls[i]!] });
      const absent = response?.members.filter(({ peerURLs }) => urls.includes(peerURLs[0]!)) ?? [];
      if (absent.length >= hosts.length) throw new Error('concurrent additions have cost the quorum');
      return response !== undefined;
    };
    const added = await Promise.all(hosts.map(add));
    lostRace(added.includes(true) && added.includes(false));
    // An addition that timed out may still be in transit. The leader rejects it after this change.
    const { members } = await this.#until('the concurrent additions are settled', async () => {
      const { id, url } = pick(random, hosts);
      return id === undefined ? undefined : (await this.#send(memberUpdate, { id, peerURLs: [url] })).response;
    });
    for (const { id } of members.filter(({ peerURLs }) => urls.includes(peerURLs[0]!))) {
      await this.#until(`${formatId(id)} is removed`, async () => {
        const { response, error } = await this.#send(memberRemove, { id });
        return error === 'memberNotFound' || response;
      });
    }
  }

  /** A removed member that knows no current member as a voter cannot have its removal confirmed, or disrupt. */
  #isLost({ serving }: SimMember): boolean {
    const isKnownVoter = ({ id }: SimMember): boolean => serving?.state.members.get(id!)?.isLearner === false;
    return serving !== undefined && !this.context.cluster.members.some(isKnownVoter);
  }

  async #until<T>(what: string, attempt: () => Promise<T | undefined>): Promise<T> {
    const { scheduler, trace } = this.context;
    this.#current = `this change: ${what}`;
    for (; ; await scheduler.sleep(retryMs)) {
      const result = await attempt();
      if (result === undefined) continue;
      trace.add(what);
      return result;
    }
  }

  #localList(): readonly MemberInfo[] {
    return pick(this.context.random, this.context.cluster.members).serving?.state.members.list() ?? [];
  }

  #send<Request, Response>(
    method: MethodInfo<Request, Response, false, false>,
    request: Partial<Request>,
    through: readonly SimMember[] = this.context.cluster.members,
  ): Promise<Result<Response>> {
    const { cluster, random } = this.context;
    // An update that changes nothing competes with the real change.
    const { id, url } = pick(random, cluster.members);
    if (id !== undefined && chance(random, 15))
      void cluster.requests.send(pick(random, cluster.members), memberUpdate, { id, peerURLs: [url] });
    return cluster.within(2_000, cluster.requests.send(pick(random, through), method, request));
  }
}

function wasToldOfRemoval({ startError }: SimMember): boolean {
  return /permanently removed/.test(startError ?? '');
}
