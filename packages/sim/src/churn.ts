/**
 * Simulates an operator who changes the membership one step at a time: adds voters, adds and
 * promotes learners, removes members including the leader, restarts removed members, and starts
 * members without their data. Steps are drawn from the seed and overlap with other faults.
 */
import type { MemberId, Random } from '@quorate/base';
import { type Member as EtcdMember, MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest } from '@quorate/proto';
import type { Member } from '@quorate/server';
import type { SimCluster } from './sim-cluster.ts';
import { SimMember } from './sim-member.ts';

/** Bounds of the cluster size for random changes. */
const sizes = { min: 1, max: 5 };
/** The operator's request timeout and retry delay, in virtual milliseconds. */
const timeoutMs = 4_000;
const retryDelayMs = 500;
/** Maximum pause between two changes. */
const restMs = 2_500;

/** Number of changes of each kind so far. */
export interface ChurnCounts {
  added: number;
  promoted: number;
  removed: number;
  /** Number of times that a member was started without its data. */
  wiped: number;
}

export class Churn {
  readonly counts: ChurnCounts = { added: 0, promoted: 0, removed: 0, wiped: 0 };
  /** Removed members, which keep their data. */
  readonly departed: SimMember[] = [];
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #path: readonly number[] | undefined;
  #isStopped = false;
  #isIdle = true;

  /** `path` lists the cluster sizes to reach in turn. Without it, changes are random. */
  constructor(cluster: SimCluster, random: Random, path?: readonly number[]) {
    this.#cluster = cluster;
    this.#random = random;
    this.#path = path;
  }

  /** Whether no change is in progress. */
  get isIdle(): boolean {
    return this.#isIdle;
  }

  start(): void {
    this.#isIdle = false;
    const run = this.#path === undefined ? this.#run() : this.#pass(this.#path);
    run.catch((error: unknown) => this.#cluster.scheduler.fail(error));
  }

  /** Starts no more random changes. The current change and any `path` are still completed. */
  stop(): void {
    this.#isStopped = true;
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const { members } = this.#cluster;
      const dice = this.#random.below(10);
      if (dice === 0) await this.#wipe();
      else if (members.length <= sizes.min || (dice < 5 && members.length < sizes.max)) await this.#add();
      else await this.#remove();
      await this.#sleep(this.#random.below(restMs));
    }
    this.#isIdle = true;
  }

  async #pass(path: readonly number[]): Promise<void> {
    const { members } = this.#cluster;
    for (const size of path) {
      while (members.length !== size) {
        if (!this.#isStopped && this.#random.below(10) === 0) await this.#wipe();
        if (members.length < size) await this.#add();
        else await this.#remove();
        await this.#sleep(this.#random.below(restMs));
      }
    }
    this.#isIdle = true;
  }

  async #add(): Promise<void> {
    const name = `n${this.counts.added + 1}`;
    const url = `http://${name}:2380`;
    const isLearner = this.#random.below(3) > 0;
    const id = await this.#until(`${name} added`, async (member) => {
      // The response to an earlier attempt may have been lost. Check locally, since the cluster may
      // have no quorum.
      const known = member.state.members.list().find(({ peerURLs }) => peerURLs.includes(url));
      if (known !== undefined) return known.id;
      const { member: added } = await member.cluster.memberAdd(MemberAddRequest.create({ peerURLs: [url], isLearner }));
      return added!.id;
    });
    this.counts.added++;
    await this.#join(name, url, id);
    if (!isLearner) return;
    await this.#until(`${name} promoted`, async (member) => {
      if ((await currentList(member)).find((one) => one.id === id)?.isLearner === false) return true;
      await member.cluster.memberPromote(MemberPromoteRequest.create({ id }));
      return true;
    });
    this.counts.promoted++;
  }

  /** Starts the new member, retrying while the peers that it contacts are down. */
  async #join(name: string, url: string, id: MemberId): Promise<void> {
    const { scheduler, random, network, trace, truth, members } = this.#cluster;
    // Read locally: until the new voter runs, the cluster may have no quorum.
    const list = await this.#until('the member list', async (member) =>
      member.state.members.get(id) === undefined ? undefined : member.state.members.list(),
    );
    const others = list
      .filter((member) => member.id !== id)
      .map(({ name: other, id: otherId, peerURLs }) => ({
        // A member that has not published its name still needs one in the flags.
        name: other === '' ? `${otherId}` : other,
        peerUrls: peerURLs,
      }));
    const config = {
      ...members[0]!.config,
      name,
      initialClusterState: 'existing' as const,
      initialCluster: [{ name, peerUrls: [url] }, ...others],
      advertiseClientUrls: [`http://${name}:2379`],
    };
    const joined = new SimMember({ config, scheduler, random, network, trace, truth });
    joined.start();
    while (joined.running === undefined) {
      await this.#sleep(retryDelayMs);
      joined.start();
    }
    members.push(joined);
  }

  async #remove(): Promise<void> {
    const { members } = this.#cluster;
    const victim = members[this.#random.below(members.length)]!;
    const url = victim.config.initialCluster.find(({ name }) => name === victim.name)!.peerUrls[0]!;
    await this.#until(`${victim.name} removed`, async (member) => {
      const known = (await currentList(member)).find(({ peerURLs }) => peerURLs.includes(url));
      if (known === undefined) return true;
      await member.cluster.memberRemove(MemberRemoveRequest.create({ id: known.id }));
      return true;
    });
    this.counts.removed++;
    members.splice(members.indexOf(victim), 1);
    this.departed.push(victim);
    // Keep it running: its vote may be needed until a peer confirms the removal.
    while (!/permanently removed/.test(victim.startError ?? '')) {
      victim.diskDelayMs = this.#cluster.normalDiskMs;
      victim.start();
      await this.#sleep(retryDelayMs);
    }
  }

  /** Starts a member without its data, checks that it is rejected, and then restores the data. */
  async #wipe(): Promise<void> {
    const { scheduler, random, network, trace, truth, members } = this.#cluster;
    const at = this.#random.below(members.length);
    const victim = members[at]!;
    if (members.length === 1 || victim.running?.state.members.incarnationOf(victim.running.identity.memberId) === 0n)
      return;
    if (victim.running === undefined) return;
    members.splice(at, 1);
    victim.crash('process');
    const impostor = new SimMember({ config: victim.config, scheduler, random, network, trace, truth });
    impostor.start();
    this.counts.wiped++;
    while (impostor.alive) await this.#sleep(retryDelayMs);
    if (!/already been bootstrapped|could not retrieve|unequal|no match/.test(impostor.startError ?? '')) {
      throw new Error(`${victim.name} without its data exited with ${impostor.startError}`);
    }
    members.push(victim);
    victim.start();
  }

  /** Retries a request on random members until one acknowledges it. */
  async #until<T>(what: string, send: (member: Member) => Promise<T | undefined>): Promise<T> {
    const { trace } = this.#cluster;
    for (;;) {
      const running = this.#cluster.members.filter((member) => member.running?.isServing === true);
      const member = running[this.#random.below(Math.max(running.length, 1))]?.running;
      const response = member === undefined ? undefined : await this.#withTimeout(send(member));
      if (response !== undefined) {
        trace.add(what);
        return response;
      }
      await this.#sleep(retryDelayMs);
    }
  }

  /** Resolves to the response, or to undefined if the request fails or times out. */
  #withTimeout<T>(response: Promise<T>): Promise<T | undefined> {
    const failed = response.catch(() => undefined);
    return Promise.race([failed, this.#sleep(timeoutMs).then(() => undefined)]);
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#cluster.scheduler.after(ms, resolve);
    });
  }
}

/** Returns the member list after a linearizable read. Rejects if that read fails. */
function currentList(member: Member): Promise<EtcdMember[]> {
  return new Promise((resolve, reject) => {
    member.reads.confirm((error) => {
      if (error === undefined) resolve(member.state.members.list());
      else reject(error);
    });
  });
}
