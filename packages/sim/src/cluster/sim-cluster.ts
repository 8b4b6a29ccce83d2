/**
 * A cluster of production members on a virtual clock, network and disks, with its invariant checks.
 */
import { formatId, type MemberId, type Random, SeededRandom } from '@quorate/base';
import { checkHistory, type Finding, History } from '@quorate/checker';
import { initialMemberIds, type MemberConfig, memberDefaults } from '@quorate/server';
import { Scheduler } from '../scheduler.ts';
import { OutputChecks } from './output-checks.ts';
import { forkRandom } from './random.ts';
import { ReferenceHistory } from './reference-history.ts';
import { checkKeys, compareReplicas, unfinishedWork } from './replica-checks.ts';
import { Requests, type Result } from './requests.ts';
import { checkSentBytes } from './sent-entries.ts';
import { type MemberCluster, SimMember, type SimMemberOptions } from './sim-member.ts';
import { quickNetwork, SimNetwork } from './sim-network.ts';
import { SometimesAssertions } from './sometimes.ts';
import { budgetShrinker, type TinyBudget } from './tiny-budget.ts';
import { Trace } from './trace.ts';

/** Member settings that differ from the defaults. */
export type SimConfig = Partial<MemberConfig>;

/** Interval at which {@link SimCluster.waitFor} checks its condition. */
const pollMs = 25;
/** Number of events after which {@link SimCluster.simulate} reports a livelock. */
const eventsMax = 3_000_000;

export interface SimClusterOptions {
  readonly seed: number;
  readonly size: number;
  readonly config: SimConfig;
  /** Whether disk latencies differ between hosts, between log and store, and between operations. */
  readonly variesDisks?: boolean;
  /** Lowers the normal network and disk latency so that a put takes less than a millisecond. */
  readonly isLowLatency?: boolean;
  /** Shrinks the byte budget of every member. */
  readonly tinyBudget?: TinyBudget | undefined;
  /** A cluster with which this one shares time, the timeline and the wire. */
  readonly neighbor?: SimCluster;
}

export class SimCluster implements MemberCluster {
  readonly scheduler: Scheduler;
  readonly output: OutputChecks;
  readonly random: Random;
  readonly trace: Trace;
  readonly truth: ReferenceHistory = new ReferenceHistory();
  readonly history: History = new History();
  readonly network: SimNetwork;
  readonly requests: Requests = new Requests();
  readonly sometimes: SometimesAssertions = new SometimesAssertions();
  /** The settings that all members share. */
  readonly config: typeof memberDefaults;
  readonly variesDisks: boolean;
  readonly isLowLatency: boolean;
  readonly hits: Map<string, number> = new Map();
  readonly onBudget: MemberCluster['onBudget'];
  gapFraction = 0;
  limitsToDisk = false;
  onCrashPoint: MemberCluster['onCrashPoint'];
  /** The largest deviation of any member's clock rate so far, as a fraction. */
  clockDrift = 0;
  /** Whether the wall clock of any member has jumped. */
  hasClockJumped = false;
  /** Time limit for each step of a recovery. It covers the longest backoffs and timeouts. */
  recoveryLimitMs = 60_000;
  /** The current members, from which clients and faults choose. */
  readonly members: SimMember[];
  /** IDs of the initial members. */
  readonly ids: readonly MemberId[];
  readonly #seed: number;
  #createdCount = 0;

  constructor(options: SimClusterOptions) {
    const { neighbor } = options;
    this.scheduler = neighbor?.scheduler ?? new Scheduler();
    this.output = neighbor?.output ?? new OutputChecks(this.scheduler);
    this.#seed = options.seed;
    this.variesDisks = options.variesDisks ?? false;
    this.isLowLatency = options.isLowLatency ?? false;
    this.onBudget = options.tinyBudget && budgetShrinker(options.tinyBudget, this.sometimes);
    this.config = { ...memberDefaults, ...options.config };
    this.random = new SeededRandom(options.seed);
    this.trace = neighbor?.trace ?? new Trace(this.scheduler);
    const names = Array.from({ length: options.size }, (_, i) => `m${i + 1}`);
    const initialCluster = names.map((name) => ({ name, peerUrls: [`http://${name}:2380`] }));
    const configs = names.map((name) => ({
      ...this.config,
      name,
      initialCluster,
      advertiseClientUrls: [`http://${name}:2379`],
    }));
    this.ids = [...initialMemberIds(configs[0]!).values()];
    this.network = new SimNetwork(this.scheduler, this.fork('network'), this.trace, {
      initialVoters: this.ids,
      preVote: this.config.preVote,
    });
    if (neighbor !== undefined) [this.network.neighbor, neighbor.network.neighbor] = [neighbor.network, this.network];
    if (this.isLowLatency) this.network.baseline = quickNetwork;
    this.network.calm();
    this.members = configs.map((config) => this.createMember(config));
  }

  /** Returns the independent random stream `label` of this cluster's seed. */
  fork(label: string): Random {
    return forkRandom(this.#seed, label);
  }

  /** Returns the settings of a host that knows no other, and has no client URL. */
  configOf(name: string, peerUrl = `http://${name}:2380`): MemberConfig {
    return { ...this.config, name, initialCluster: [{ name, peerUrls: [peerUrl] }], advertiseClientUrls: [] };
  }

  /** Creates a host with an empty disk. The caller starts it and adds it to {@link members}. */
  createMember(
    config: MemberConfig,
    options: Partial<Pick<SimMemberOptions, 'findPeers' | 'program'>> = {},
  ): SimMember {
    const { scheduler, network, trace, truth } = this;
    const random = this.fork(`member ${this.#createdCount++}`);
    return new SimMember({ network, ...options, config, scheduler, random, trace, truth, cluster: this });
  }

  start(): void {
    for (const member of this.members) member.start();
  }

  /** Runs for `durationMs` of virtual time. */
  run(durationMs: number): Promise<void> {
    return this.scheduler.run(this.scheduler.nowMs + durationMs);
  }

  /** Runs until `done` returns true. Throws an error that names `what` after `limitMs`. */
  async runUntil(what: string, done: () => boolean, limitMs: number): Promise<void> {
    await this.scheduler.run(this.scheduler.nowMs + limitMs, done);
    if (!done()) throw new Error(`timed out after ${limitMs} ms waiting for: ${what}; ${this.describe()}`);
  }

  /** Runs virtual time until `main` settles, and settles like it. */
  async simulate(main: () => Promise<void>): Promise<void> {
    const { scheduler } = this;
    let isDone = false;
    let events = 0;
    scheduler.after(0, () => {
      main().then(
        () => (isDone = true),
        (error: unknown) => scheduler.fail(error),
      );
    });
    await scheduler.run(scheduler.nowMs + 3_600_000, () => isDone || ++events > eventsMax);
    if (!isDone) throw new Error(`the simulation did not finish after ${events} events`);
  }

  /**
   * Resolves once `missing` returns undefined, and rejects with what it names after `limitMs`.
   * Unlike {@link runUntil}, it is for code that runs inside the simulation.
   */
  async waitFor(missing: () => string | undefined, limitMs: number = this.recoveryLimitMs): Promise<void> {
    const endMs = this.scheduler.nowMs + limitMs;
    for (let what = missing(); what !== undefined; what = missing()) {
      if (this.scheduler.nowMs >= endMs) throw new Error(`timed out after ${limitMs} ms waiting for ${what}`);
      await this.scheduler.sleep(pollMs);
    }
  }

  /** Runs a task in the background. The run fails if it rejects. */
  spawn(task: Promise<unknown>): void {
    task.catch((error: unknown) => this.scheduler.fail(error));
  }

  /** Settles like `task`, or resolves with a timeout error after `limitMs`. The task continues. */
  within<T>(
    limitMs: number,
    task: Promise<T>,
  ): Promise<T | { readonly response?: undefined; readonly error: 'timeout' }> {
    this.spawn(task);
    return Promise.race([task, this.scheduler.sleep(limitMs).then(() => ({ error: 'timeout' as const }))]);
  }

  /** Retries a request until it succeeds. Rejects if it has not after the recovery limit. */
  async retry<T>(what: string, send: () => Promise<Result<T>>): Promise<T> {
    const endMs = this.scheduler.nowMs + this.recoveryLimitMs;
    for (; ; await this.scheduler.sleep(100)) {
      const { response, error } = await this.within(2_000, send());
      if (error === undefined) return response;
      if (this.scheduler.nowMs >= endMs)
        throw new Error(`${what} kept failing for ${this.recoveryLimitMs} ms, last with ${error}`);
    }
  }

  /** Resolves with the leader once all members have caught up and have no unfinished work. */
  async converge(): Promise<SimMember> {
    await this.waitFor(() => this.#unsettled());
    return this.leaderOf(this.members)!;
  }

  /** Names what {@link converge} is waiting for. */
  #unsettled(): string | undefined {
    const isCurrent =
      this.converged() && this.leaderOf(this.members)?.serving?.state.store.currentRevision === this.truth.lastRevision;
    if (!isCurrent) return 'all members to converge';
    for (const { name, running } of this.members) {
      const work = unfinishedWork(running!);
      if (work !== undefined) return `${name} to finish ${work}`;
    }
    return undefined;
  }

  /** Returns the leader with the highest term. */
  leader(): SimMember | undefined {
    const leaders = this.members.filter((member) => member.running?.leadership.isLeader === true);
    return leaders.sort((a, b) => b.term - a.term)[0];
  }

  /** Returns the one of `members` that all of them follow, if any. */
  leaderOf(members: readonly SimMember[]): SimMember | undefined {
    return members.find(
      ({ id }) => id !== undefined && members.every(({ running }) => running?.leadership.leader === id),
    );
  }

  /** Whether all members are serving, follow one leader and have the same applied index. */
  converged(): boolean {
    const leader = this.members[0]?.running?.leadership.leader;
    const applied = this.members[0]?.running?.appliedIndex;
    if (leader === undefined || leader === 0n) return false;
    return this.members.every(
      ({ running }) =>
        running?.isServing === true && running.leadership.leader === leader && running.appliedIndex === applied,
    );
  }

  /**
   * Checks the client history, the final states and the replication traffic. An empty result means
   * that nothing was lost, duplicated or reordered, and no member was sent much more than it
   * needed.
   */
  checkAll(): string[] {
    return [
      ...checkHistory(this.history, this.truth).map(describe),
      ...this.checkReplicas(),
      ...checkSentBytes(this.network.sentEntries.bytes),
    ];
  }

  /** Checks that every member's keys match the reference history at the last revision. */
  checkReplicas(): string[] {
    return this.members.flatMap((member) => {
      const running = member.running;
      if (running === undefined) return [`${member.name} is not running`];
      const revision = running.state.store.currentRevision;
      if (revision !== this.truth.lastRevision) {
        return [`${member.name} ends at revision ${revision}, the cluster at ${this.truth.lastRevision}`];
      }
      return checkKeys(member.name, running, this.truth);
    });
  }

  /** Compares the state of all members, once they have converged and committed it. */
  async compareReplicas(): Promise<string[]> {
    await this.waitFor(() => {
      const unsettled = this.#unsettled();
      if (unsettled !== undefined) return unsettled;
      const staged = this.members.filter(({ running }) => running!.state.backend.stagedCount > 0);
      for (const { running } of staged) this.spawn(running!.state.commits.commitDurably());
      return staged[0] && `${staged[0].name} to commit its store`;
    });
    const [first, ...others] = this.members;
    return others.flatMap(({ name, running }) => compareReplicas(name, running!, first!.name, first!.running!));
  }

  /**
   * Waits until each member's byte budget has been empty once, apart from its parked calls.
   * Applications may still make calls, but a leaked byte never goes away.
   */
  async waitForEmptyBudgets(): Promise<void> {
    for (const host of [...this.members]) {
      await this.waitFor(() => {
        const usage = host.running && host.calls!.describeUsage();
        return usage && `${host.name} to release its budget, with ${usage}`;
      });
    }
  }

  /** Checks that every alarm caused by a fault was disarmed automatically. */
  checkAlarms(): string[] {
    return this.members.flatMap(({ name, running }) =>
      running!.state.alarms.list().map(({ alarm, memberID }) => `${name} has alarm ${alarm} of ${formatId(memberID)}`),
    );
  }

  describe(): string {
    return this.members
      .map((member) => {
        const running = member.running;
        if (running === undefined) return `${member.name} ${member.alive ? 'starting' : 'down'}`;
        const leader = this.members.find(({ id }) => id === running.leadership.leader)?.name ?? 'none';
        return `${member.name} (term ${member.term}, leader ${leader}, applied ${running.appliedIndex})`;
      })
      .join(', ');
  }
}

/** Throws an error that lists the first violations, if there are any. */
export function assertNoViolations(violations: readonly string[]): void {
  if (violations.length > 0) throw new Error(violations.slice(0, 5).join('\n'));
}

function describe({ text, operations }: Finding): string {
  return `${operations.map(({ id, call }) => `operation ${id} (${JSON.stringify(call)})`).join(' and ')}: ${text}`;
}
