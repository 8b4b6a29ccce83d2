/**
 * Injects planned faults into a cluster, tracks the conditions that they cause, and restarts
 * crashed members like a process supervisor. Conditions can overlap: the state of the hosts and the
 * network is recomputed from all active ones.
 */
import { type Random, SeededRandom, type Timer } from '@quorate/base';
import type { Message } from '@quorate/proto';
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { HostConditions, SimMember } from '../cluster/sim-member.ts';
import type { LinkFaults } from '../cluster/sim-network.ts';
import type { EventSource, ProcessEvent } from '../process-events.ts';
import { ClientTriggers } from './client-triggers.ts';
import { type Trigger, TriggerDetector } from './triggers.ts';

export interface FaultType {
  readonly name: string;
  /** Relative frequency among the types that a seed enables. */
  readonly weight: number;
  /** Whether it can make a member restart, which clears any state that is stuck. */
  readonly restarts?: boolean;
  /** Injects the fault now. Returns its description, or undefined if it does not apply. */
  inject(context: FaultContext): string | undefined;
}

export interface FaultContext {
  readonly cluster: SimCluster;
  /** This fault's own random stream. */
  readonly random: Random;
  readonly victim: SimMember;
  readonly forMs: number;
  readonly injector: FaultInjector;
  /** The event of a client that triggered the fault, if any. */
  readonly origin?: ProcessEvent | undefined;
}

/** A fault in a plan. Its details are drawn from `seed` when it is injected. */
export interface PlannedFault {
  /** Position in the original plan. */
  readonly id: number;
  /** Time from the start of the plan. */
  readonly atMs: number;
  readonly type: FaultType;
  readonly seed: number;
  /** Prefers the leader as the victim, or spares it so that no election resets its state. */
  readonly aim?: 'leader' | 'follower' | undefined;
  /** Delays the fault until this event, and aims it at the members involved. */
  readonly trigger?: Trigger | undefined;
  /** Delays the fault until such an event of a client, and aims it at the processes involved. */
  readonly clientTrigger?: EventSource | undefined;
  /** The position of that event among those of its source, from 1. Default: `seed` favors rare kinds. */
  readonly ordinal?: number | undefined;
}

/** A lasting effect of a fault. */
export interface Condition {
  /** The affected members. If the healthy quorum includes all of them, the condition ends. */
  readonly members: readonly SimMember[];
  /**
   * Sets the condition on healthy hosts and links. Called whenever any condition starts or ends.
   */
  apply?(): void;
  end?(): void;
}

export type Link = readonly [from: SimMember, to: SimMember];

/** Interval at which crashed members are restarted. */
const restartMs = 200;

export class FaultInjector {
  /** Number of injected faults by type. */
  readonly counts: Map<string, number> = new Map();
  readonly #cluster: SimCluster;
  readonly #conditions = new Map<Condition, Timer>();
  /** The conditions that only their owner ends. */
  readonly #kept = new Set<() => void>();
  /** Members whose state the last {@link refresh} set. */
  readonly #affected = new Set<SimMember>();
  readonly #detector = new TriggerDetector();
  #clientTriggers: ClientTriggers | undefined;
  #waiting: PlannedFault[] = [];
  #triggeredMs: number | undefined;
  #isInjecting = true;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    cluster.network.onSent((message, from, to) => this.#sent(message, from, to));
    this.#supervise();
  }

  /** Whether more faults may follow. */
  get isInjecting(): boolean {
    return this.#isInjecting;
  }

  schedule(plan: readonly PlannedFault[]): void {
    for (const fault of plan) {
      const { clientTrigger, ordinal, seed } = fault;
      if (clientTrigger !== undefined) this.#clientTriggers ??= new ClientTriggers(this.#cluster);
      this.#cluster.scheduler.after(fault.atMs, () => {
        if (clientTrigger !== undefined)
          this.#clientTriggers!.wait(clientTrigger, seed, (event) => this.#react(fault, event), ordinal);
        else if (fault.trigger === undefined) this.inject(fault);
        else this.#waiting.push(fault);
      });
    }
  }

  /** Starts a condition that ends after `forMs`, unless {@link heal} makes it permanent. */
  hold(condition: Condition, forMs: number): void {
    const timer = this.#cluster.scheduler.after(forMs, () => {
      this.#end([condition]);
      this.recovering(condition.members);
    });
    this.#conditions.set(condition, timer);
    // A triggered fault can strike a member that has just left the cluster.
    for (const member of condition.members) this.#affected.add(member);
    this.refresh();
  }

  /** Starts a condition that outlasts {@link heal}. Returns the function that ends it. */
  keep(apply: () => void): () => void {
    this.#kept.add(apply);
    this.refresh();
    return () => {
      this.#kept.delete(apply);
      this.refresh();
    };
  }

  /**
   * Announces a step of a recovery, such as a restart of `involved`. A fault that waits for one follows.
   * A fault of applications prefers the process of `origin`.
   */
  recovering(involved: readonly SimMember[] = [], origin?: () => ProcessEvent): void {
    const fault = this.#takeWaiting(['recovery']);
    if (fault === undefined) return;
    const { members, scheduler } = this.#cluster;
    // The other members are those that the recovery depends on.
    const among = involved.length > 0 && fault.aim === undefined ? involved : members;
    scheduler.after(2 ** (fault.seed % 10), () => this.inject(fault, among, origin?.()));
  }

  /** Holds a condition for each of `links`. */
  disturb(links: readonly Link[], faults: Partial<LinkFaults>, forMs: number): void {
    const { network } = this.#cluster;
    for (const [from, to] of links)
      this.hold({ members: [from, to], apply: () => network.disturbLink(from.url, to.url, faults) }, forMs);
  }

  impose(member: SimMember, conditions: Partial<HostConditions>, forMs: number): void {
    this.hold({ members: [member], apply: () => Object.assign(member.conditions, conditions) }, forMs);
  }

  /** Runs the next step of a fault after a delay, unless {@link heal} has been called by then. */
  after(delayMs: number, step: () => unknown): void {
    this.#cluster.scheduler.after(delayMs, () => this.#isInjecting && step());
  }

  /** Injects no further faults. Those in progress keep their durations. */
  stop(): void {
    this.#isInjecting = false;
    this.#waiting = [];
    this.#clientTriggers?.stop();
    for (const member of this.#cluster.members) member.disarm();
  }

  /**
   * Stops injecting faults, and ends the conditions on `members` and the links between them. All
   * other conditions stay in place until a later call includes their members. Default: all.
   */
  heal(members?: readonly SimMember[]): void {
    this.stop();
    for (const timer of this.#conditions.values()) timer.cancel();
    const isHealed = (member: SimMember): boolean => members?.includes(member) ?? true;
    this.#end([...this.#conditions.keys()].filter((condition) => condition.members.every(isHealed)));
  }

  /** Allows faults again after {@link heal}. */
  resume(): void {
    this.#isInjecting = true;
  }

  /** Recomputes the state of all hosts and links, which extends the conditions to new hosts. */
  refresh(): void {
    const { members, network } = this.#cluster;
    for (const member of members) this.#affected.add(member);
    network.calm();
    network.clearLinks();
    for (const member of this.#affected) member.clearConditions();
    for (const condition of this.#conditions.keys()) condition.apply?.();
    for (const apply of this.#kept) apply();
    for (const member of this.#affected) member.enforceConditions();
  }

  /** Injects a fault now, unless {@link heal} has been called. */
  inject(
    { type, seed, aim }: Pick<PlannedFault, 'type' | 'seed' | 'aim'>,
    among: readonly SimMember[] = this.#cluster.members,
    origin?: ProcessEvent,
  ): void {
    const cluster = this.#cluster;
    if (!this.#isInjecting || among.length === 0) return;
    const random = new SeededRandom(seed);
    const { electionMs } = cluster.config;
    const forMs = chance(random, 25)
      ? logUniform(random, 1, electionMs)
      : logUniform(random, electionMs / 2, 6 * electionMs);
    const leader = cluster.leader();
    const aimed = among.filter((member) => aim !== undefined && (member === leader) === (aim === 'leader'));
    const victim = pick(random, aimed.length > 0 ? aimed : among);
    const text = type.inject({ cluster, random, victim, forMs, injector: this, origin });
    if (text === undefined) return;
    this.counts.set(type.name, (this.counts.get(type.name) ?? 0) + 1);
    cluster.trace.addFault(origin === undefined ? text : `${text} (trigger: ${origin.text})`);
  }

  #sent(message: Message, from: string, to: string | undefined): void {
    if (!this.#isInjecting) return;
    const { members, scheduler } = this.#cluster;
    const fault = this.#takeWaiting(this.#detector.triggersOf(message));
    if (fault === undefined) return;
    const ends = members.filter(({ url }) => url === from || url === to);
    scheduler.after(reactionMs(fault), () => this.inject(fault, ends));
  }

  #takeWaiting(triggers: readonly Trigger[]): PlannedFault | undefined {
    const { nowMs } = this.#cluster.scheduler;
    const at = this.#waiting.findIndex(({ trigger }) => triggers.includes(trigger!));
    // A broadcast, or the end of a partition, triggers only one fault.
    if (at < 0 || nowMs === this.#triggeredMs) return undefined;
    this.#triggeredMs = nowMs;
    return this.#waiting.splice(at, 1)[0];
  }

  #react(fault: PlannedFault, event: ProcessEvent): void {
    const { members, scheduler } = this.#cluster;
    const processes = [event.process, event.connection?.server];
    const involved = members.filter(({ process }) => process !== undefined && processes.includes(process));
    // The leader takes part in most calls, whichever member serves them.
    const isAimed = involved.length > 0 && fault.aim !== 'leader';
    scheduler.after(reactionMs(fault), () => this.inject(fault, isAimed ? involved : members, event));
  }

  #end(conditions: readonly Condition[]): void {
    for (const condition of conditions) {
      this.#conditions.delete(condition);
      condition.end?.();
    }
    this.refresh();
    this.#restart();
  }

  #supervise(): void {
    this.#cluster.scheduler.after(restartMs, () => {
      this.#restart();
      this.#supervise();
    });
  }

  #restart(): void {
    for (const member of this.#cluster.members.filter(({ alive, conditions }) => !alive && !conditions.isDown)) {
      member.start();
      if (member.alive) this.recovering([member]);
    }
  }
}

/** A triggered fault strikes either immediately, or while the event's effects are under way. */
function reactionMs({ seed, clientTrigger }: PlannedFault): number {
  const isUrgent = ['proposal', 'commit', 'read', 'service-read'].includes(clientTrigger ?? '');
  return seed % 2 === 0 || isUrgent ? 0 : (seed % 4_096) / 512;
}
