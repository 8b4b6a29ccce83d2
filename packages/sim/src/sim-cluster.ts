/**
 * A cluster of production members on a virtual clock, network and disks, with its invariant checks.
 */
import { buckets } from '@quorate/backend';
import { formatId, type MemberId, type Random, SeededRandom } from '@quorate/base';
import { checkHistory, type Finding, History } from '@quorate/checker';
import { KeyValue } from '@quorate/proto';
import { type InitialMember, initialMemberIds, type Member, type MemberConfig, memberDefaults } from '@quorate/server';
import { Scheduler } from './scheduler.ts';
import { checkSentBytes } from './sent-entries.ts';
import { normalDiskMs, SimMember } from './sim-member.ts';
import { quickNetwork, SimNetwork } from './sim-network.ts';
import { Trace } from './trace.ts';
import { Truth } from './truth.ts';

/** The settings that seeds vary. All others keep their defaults. */
export type SimConfig = Pick<
  MemberConfig,
  | 'snapshotCount'
  | 'snapshotCatchUpEntries'
  | 'keptLogBytes'
  | 'backendBatchIntervalMs'
  | 'backendBatchLimit'
  | 'compactionBatchLimit'
  | 'walSegmentBytes'
> &
  Partial<MemberConfig>;

export interface SimClusterOptions {
  readonly seed: number;
  readonly size: number;
  readonly config: SimConfig;
}

export class SimCluster {
  readonly scheduler: Scheduler = new Scheduler();
  readonly random: Random;
  readonly trace: Trace;
  readonly truth: Truth = new Truth();
  readonly history: History = new History();
  readonly network: SimNetwork;
  /** Disk latency in the absence of faults. */
  normalDiskMs: number = normalDiskMs;
  /** The current members, from which clients and faults choose. */
  readonly members: SimMember[];
  readonly ids: readonly MemberId[];

  constructor(options: SimClusterOptions) {
    this.random = new SeededRandom(options.seed);
    this.trace = new Trace(this.scheduler);
    this.network = new SimNetwork(this.scheduler, this.random, this.trace);
    const initialCluster: InitialMember[] = Array.from({ length: options.size }, (_, i) => ({
      name: `m${i + 1}`,
      peerUrls: [`http://m${i + 1}:2380`],
    }));
    const configs = initialCluster.map(
      (member): MemberConfig => ({
        ...memberDefaults,
        ...options.config,
        name: member.name,
        initialCluster,
        advertiseClientUrls: [`http://${member.name}:2379`],
      }),
    );
    this.ids = [...initialMemberIds(configs[0]!).values()];
    const { scheduler, random, network, trace, truth } = this;
    this.members = configs.map((config) => new SimMember({ config, scheduler, random, network, trace, truth }));
  }

  start(): void {
    for (const member of this.members) member.start();
  }

  /** Lowers the normal network and disk latency so that a put takes less than a millisecond. */
  useLowLatency(): void {
    this.normalDiskMs = 0.1;
    this.network.usual = quickNetwork;
    this.network.calm();
    for (const member of this.members) member.diskDelayMs = this.normalDiskMs;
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

  leader(): SimMember | undefined {
    return this.members.find((member) => member.running?.leadership.isLeader === true);
  }

  /** Whether all members are serving, follow one leader and have the same applied index. */
  converged(): boolean {
    const running = this.members.map((member) => member.running);
    const first = running[0];
    if (first === undefined) return false;
    const leader = first.leadership.leader;
    const applied = first.appliedIndex;
    return (
      leader !== 0n &&
      running.every(
        (member) =>
          member?.isServing === true && member.leadership.leader === leader && member.appliedIndex === applied,
      )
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
    const expected = this.truth.stateAt(this.truth.lastRevision);
    return this.members.flatMap((member) => {
      const running = member.running;
      if (running === undefined) return [`${member.name} is not running`];
      const revision = running.state.store.currentRevision;
      if (revision !== this.truth.lastRevision) {
        return [`${member.name} ends at revision ${revision}, the cluster at ${this.truth.lastRevision}`];
      }
      const actual = allKeys(running);
      return JSON.stringify(actual) === JSON.stringify(expected) ? [] : [`${member.name} has the wrong keys`];
    });
  }

  /**
   * Checks that all members have the same leases and the right keys attached. Requires
   * {@link converged}.
   */
  checkLeases(): string[] {
    const rows = this.members.map((member) => leaseRows(member.running!));
    const different = this.members.filter((_, i) => rows[i] !== rows[0]).map(({ name }) => name);
    const violations = different.map((name) => `${name} has different leases than ${this.members[0]!.name}`);
    return [...violations, ...this.members.flatMap(({ name, running }) => attachmentProblems(name, running!))];
  }

  /** Checks that every alarm caused by a fault was disarmed automatically. */
  checkAlarms(): string[] {
    return this.members.flatMap(({ name, running }) =>
      running!.state.alarms.list().map(({ alarm, memberID }) => `${name} has alarm ${alarm} of ${formatId(memberID)}`),
    );
  }

  /** Whether no member has a lease. */
  get hasNoLeases(): boolean {
    return this.members.every(({ running }) => running?.isServing === true && running.state.leases.size === 0);
  }

  describe(): string {
    return this.members
      .map((member) => {
        const running = member.running;
        if (running === undefined) return `${member.name} ${member.alive ? 'starting' : 'down'}`;
        return `${member.name} applied ${running.appliedIndex} leader ${formatId(running.leadership.leader)}`;
      })
      .join(', ');
  }
}

function describe({ text, operations }: Finding): string {
  return `${operations.map(({ id, call }) => `operation ${id} (${JSON.stringify(call)})`).join(' and ')}: ${text}`;
}

function allKeys(member: Member): [string, string][] {
  return member.state.store
    .read()
    .range('\0', '\0')
    .rows.map((row) => {
      const { key, value } = KeyValue.decode(row);
      return [key.toString('latin1'), value.toString('latin1')];
    });
}

function leaseRows({ state }: Member): string {
  const rows = state.backend.range(buckets.lease, { from: '' });
  return rows.map(({ key, value }) => `${key}=${value.toString('latin1')}`).join('\n');
}

/** Checks that each key is attached to the lease in its latest version. */
function attachmentProblems(name: string, { state }: Member): string[] {
  const records = state.store
    .read()
    .range('\0', '\0')
    .rows.map((row) => KeyValue.decode(row));
  return records
    .filter(({ key, lease }) => state.leases.leaseOf(key.toString('latin1')) !== lease)
    .map(({ key, lease }) => `on ${name}, ${key} is not attached to lease ${lease}`);
}
