/**
 * Runs one seed of hosts that bootstrap a cluster automatically and rejoin after losing their
 * disks. They start at different times, with incomplete or failing DNS, amid crashes, power
 * failures, pauses and partitions. At most a minority lacks its data at any time. After the faults
 * stop, exactly these hosts must be the voters of one cluster that has every acknowledged write,
 * and no member ID may ever have had two data directories.
 *
 * Each seed then starts a quorum, or all, of the hosts without their volumes. They must not
 * bootstrap while the remaining members contact them. A cluster that they do bootstrap must have a
 * different ID and must not affect the returning members.
 */
import { formatId, type Logger, SeededRandom, silentLogger } from '@quorate/base';
import { MessageType } from '@quorate/proto';
import { type MemberConfig, memberDefaults, type PeerIdentity } from '@quorate/server';
import { endFaults, keepAlive } from './faults.ts';
import { SimCluster } from './sim-cluster.ts';
import { SimMember } from './sim-member.ts';
import { Client } from './workload.ts';

export interface BootstrapReport {
  readonly crashCount: number;
  /** Number of lost disks. */
  readonly lostCount: number;
  /** Number of disks that came back after their member was replaced. */
  readonly returnedCount: number;
  readonly okCount: number;
  /** Trace digest, identical for all runs of a seed. */
  readonly digest: string;
}

/** Durations in virtual milliseconds. */
const bootstrapMs = 15_000;
const limitMs = 180_000;
const clientCount = 3;
/** Number of disk losses after the bootstrap. */
const losses = 4;

/** Runs a seed. On failure, throws an error with the seed, the violation and the last events. */
export async function runBootstrapSeed(seed: number): Promise<BootstrapReport> {
  const hosts = new Hosts(seed);
  const { cluster } = hosts;
  try {
    await hosts.runPhases();
    const violations = cluster.checkAll();
    if (violations.length > 0) throw new Error(violations.slice(0, 10).join('\n'));
  } catch (error) {
    const events = cluster.trace.tail.slice(-60).join('\n  ');
    throw new Error(`forming seed ${seed}: ${String(error)}\n${cluster.describe()}\n  ${events}`, { cause: error });
  }
  const { lostCount, returnedCount, crashCount } = hosts;
  return { crashCount, lostCount, returnedCount, okCount: cluster.history.okCount, digest: cluster.trace.digest };
}

class Hosts {
  readonly cluster: SimCluster;
  readonly #random: SeededRandom;
  readonly #urls: readonly string[];
  /** Hosts with their lost disks, oldest first. */
  readonly #former: SimMember[] = [];
  /** Incarnations by cluster and member ID. */
  readonly #incarnations = new Map<string, bigint>();
  /** `--bootstrap-expect` of replacements; in a cluster that has grown, it is below the size. */
  #expected: number;
  #isDisturbed = true;
  lostCount = 0;
  returnedCount = 0;

  constructor(seed: number) {
    const random = new SeededRandom(seed ^ 0xf0f0);
    const size = random.below(3) === 0 ? 5 : 3;
    const cluster = new SimCluster({ seed, size, config: drawConfig(random) });
    this.cluster = cluster;
    this.#random = random;
    this.#expected = size;
    this.#urls = cluster.members.map(({ url }) => url);
    const discovery = cluster.members.map(({ config }) => this.#newHost(discoveryConfig(config, size)));
    cluster.members.splice(0, size, ...discovery);
    cluster.network.onDelivered = (sender, type) => this.#checkIdentity(sender, type);
  }

  get crashCount(): number {
    return [...this.cluster.members, ...this.#former].reduce((sum, member) => sum + member.crashCount, 0);
  }

  async runPhases(): Promise<void> {
    const { cluster } = this;
    const { scheduler, history, members } = cluster;
    for (const member of members) scheduler.after(this.#random.below(5_000), () => this.#current(member).start());
    const stopFaults = this.#disturb();
    const stopRestarts = keepAlive(cluster);
    const lostMax = (members.length - 1) / 2;
    for (let i = this.#random.below(lostMax + 1); i > 0; i--) {
      scheduler.after(this.#random.below(bootstrapMs), () => this.#lose(this.#random.below(members.length)));
    }
    await cluster.run(bootstrapMs);
    this.#isDisturbed = false;
    endFaults(cluster);
    await this.#waitForAllVoters('the cluster formed');
    if (this.#random.below(2) === 0) this.#expected = 0;
    this.#isDisturbed = true;
    const clients = Array.from({ length: clientCount }, (_, i) => {
      return new Client(`c${i}`, { scheduler, random: cluster.random, history, members, keyCount: 5, pauseMs: 100 });
    });
    for (const client of clients) client.start();
    for (let i = 0; i < losses; i++) await this.#loseAndHeal();
    stopFaults();
    stopRestarts();
    this.#isDisturbed = false;
    endFaults(cluster);
    await this.#waitForAllVoters('the cluster recovered');
    const before = history.okCount;
    await cluster.runUntil('clients served after the faults', () => history.okCount > before + 5, limitMs);
    for (const client of clients) client.stop();
    await cluster.run(10_000);
    await cluster.runUntil('all members converged', () => cluster.converged(), limitMs);
    await (this.#random.below(2) === 0 ? this.#unmountAll() : this.#unmountQuorum());
    await this.#waitForAllVoters('the volumes are back');
    await cluster.runUntil('all members converged again', () => cluster.converged(), limitMs);
  }

  /** All hosts start without their volumes, which then return one at a time. */
  async #unmountAll(): Promise<void> {
    const { cluster } = this;
    const { clusterId } = cluster.members[0]!.running!.identity;
    const empty = this.#startWithoutVolumes(cluster.members);
    const hasLeader = (): boolean => empty.every(({ running }) => (running?.leadership.leader ?? 0n) !== 0n);
    await cluster.runUntil('an empty cluster formed', hasLeader, limitMs);
    if (empty[0]!.running!.identity.clusterId === clusterId) throw new Error('two clusters have the same ID');
    for (const [i, member] of cluster.members.entries()) {
      empty[i]!.crash('process');
      member.start();
      await cluster.run(this.#random.below(3_000));
    }
  }

  /** A quorum starts without its volumes, and its `--join` names none of the other members. */
  async #unmountQuorum(): Promise<void> {
    const { cluster } = this;
    const quorum = cluster.members.slice(0, (cluster.members.length + 1) / 2);
    const empty = this.#startWithoutVolumes(quorum);
    await cluster.run(15_000);
    if (empty.some(({ running, alive }) => running !== undefined || !alive)) {
      throw new Error('empty members did not wait while a running cluster called them');
    }
    for (const member of empty) member.crash('process');
    for (const member of quorum) member.start();
  }

  #startWithoutVolumes(members: readonly SimMember[]): SimMember[] {
    for (const member of members) member.crash('process');
    const urls = members.map(({ url }) => url);
    const empty = members.map(({ config }) =>
      this.#newHost(discoveryConfig(config, members.length), () => Promise.resolve(urls)),
    );
    for (const member of empty) member.start();
    return empty;
  }

  /** Loses a disk, sometimes also its replacement, and sometimes brings the old disk back. */
  async #loseAndHeal(): Promise<void> {
    const { cluster } = this;
    const { members } = cluster;
    const leader = members.indexOf(cluster.leader()!);
    const victims = new Set([this.#random.below(3) === 0 && leader >= 0 ? leader : this.#random.below(members.length)]);
    if (members.length === 5 && this.#random.below(2) === 0) victims.add(this.#random.below(members.length));
    for (const victim of victims) this.#lose(victim);
    await cluster.run(this.#random.below(12_000));
    if (this.#random.below(3) === 0) this.#lose([...victims][0]!);
    await cluster.run(this.#random.below(5_000));
    await this.#waitForAllVoters('lost disks replaced');
    if (this.#random.below(2) === 0) await this.#returnDisk();
  }

  /** Starts a member on the most recently lost disk, alongside its replacement. */
  async #returnDisk(): Promise<void> {
    const { cluster } = this;
    const former = this.#former.findLast(({ hits }) => hits.has('raftAfterApply'));
    if (former === undefined) return;
    const stop = (): boolean => /permanently removed|another data directory/.test(former.startError ?? '');
    former.diskDelayMs = cluster.normalDiskMs;
    former.start();
    await cluster.runUntil(
      'the old disk was rejected',
      () => {
        if (!former.alive && !stop()) former.start();
        return stop();
      },
      limitMs,
    );
    this.returnedCount++;
  }

  #lose(at: number): void {
    const { members, trace } = this.cluster;
    const victim = members[at]!;
    victim.crash('power');
    trace.add(`${victim.name} loses its disk`);
    this.#former.push(victim);
    this.lostCount++;
    members[at] = this.#newHost(discoveryConfig(victim.config, this.#expected));
  }

  #current(member: SimMember): SimMember {
    return this.cluster.members.find(({ name }) => name === member.name)!;
  }

  #newHost(config: MemberConfig, findPeers = (): Promise<readonly string[]> => this.#findPeers()): SimMember {
    const { scheduler, random, network, trace, truth } = this.cluster;
    const warn: Logger['warn'] = (message, { reason } = {}) => {
      if (message === 'waiting for the cluster') trace.add(`${config.name} waits: ${reason}`);
    };
    const logger = { ...silentLogger, warn };
    return new SimMember({ config, scheduler, random, network, trace, truth, findPeers, logger });
  }

  /** Simulates DNS, which lists hosts late and sometimes fails. */
  #findPeers(): Promise<readonly string[]> {
    const { random } = this.cluster;
    if (!this.#isDisturbed) return Promise.resolve(this.#urls);
    if (random.below(5) === 0) return Promise.reject(new Error('DNS lookup timed out'));
    return Promise.resolve(this.#urls.filter(() => random.below(4) > 0));
  }

  /**
   * Resolves when every host has applied the configuration in which all are voters. Losing a disk
   * before the others have applied a promotion could cost the quorum.
   */
  async #waitForAllVoters(what: string): Promise<void> {
    const { cluster } = this;
    let nextMs = 0;
    let isFound = false;
    const isWhole = (): boolean => {
      // Checking after every event would take longer than the simulation itself.
      if (cluster.scheduler.nowMs < nextMs) return false;
      nextMs = cluster.scheduler.nowMs + 100;
      const own = cluster.members.map(({ running }) => running?.identity.memberId);
      const knowsAll = ({ running }: SimMember): boolean => {
        const list = running?.isServing === true ? running.state.members.list() : [];
        return list.length === own.length && list.every(({ id, isLearner }) => !isLearner && own.includes(id));
      };
      return cluster.leader() !== undefined && cluster.members.every(knowsAll);
    };
    await cluster.runUntil(what, () => (isFound ||= isWhole()), limitMs);
  }

  /** Checks that all votes and acknowledgments under one member ID come from one data directory. */
  #checkIdentity({ clusterId, memberId, incarnation }: PeerIdentity, type: number): void {
    if (type !== MessageType.MSG_APP_RESP && type !== MessageType.MSG_VOTE_RESP) return;
    const key = `${clusterId}/${memberId}`;
    const known = this.#incarnations.get(key) ?? incarnation;
    this.#incarnations.set(key, known);
    if (known === incarnation) return;
    this.cluster.scheduler.fail(new Error(`two data directories responded as member ${formatId(memberId)}`));
  }

  /** Injects temporary faults at random times. Returns a function that stops them. */
  #disturb(): () => void {
    const { scheduler, network, trace, members } = this.cluster;
    let isStopped = false;
    const injectFault = (): void => {
      if (isStopped) return;
      scheduler.after(200 + this.#random.below(4_000), injectFault);
      if (!this.#isDisturbed) return;
      const victim = members[this.#random.below(members.length)]!;
      const forMs = 50 + this.#random.below(2_500);
      const dice = this.#random.below(5);
      trace.add(`fault on ${victim.name} (${dice}) for ${forMs} ms`);
      if (dice < 2) victim.crash(dice === 0 ? 'process' : 'power');
      else if (dice === 2) victim.pause(forMs);
      else {
        network.partition(
          this.#urls.filter((url) => url === victim.url || (dice === 4 && this.#random.below(2) === 0)),
        );
        scheduler.after(forMs, () => network.heal());
      }
    };
    scheduler.after(this.#random.below(3_000), injectFault);
    return () => {
      isStopped = true;
    };
  }
}

function discoveryConfig(config: MemberConfig, expected: number): MemberConfig {
  const initialCluster = config.initialCluster.filter(({ name }) => name === config.name);
  return { ...config, initialCluster, discovery: { expected, rejoins: true } };
}

function drawConfig(random: SeededRandom): ConstructorParameters<typeof SimCluster>[0]['config'] {
  return {
    snapshotCount: 5 + random.below(200),
    snapshotCatchUpEntries: 1 + random.below(30),
    keptLogBytes: random.below(2) === 0 ? 0 : -1,
    backendBatchIntervalMs: 1 + random.below(200),
    backendBatchLimit: 1 + random.below(500),
    compactionBatchLimit: 1 + random.below(20),
    walSegmentBytes: 4096 * (1 + random.below(16)),
    strictReconfigCheck: memberDefaults.strictReconfigCheck,
    maxLearners: 1,
  };
}
