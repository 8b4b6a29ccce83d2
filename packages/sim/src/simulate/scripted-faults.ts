/** The faults that a test injects by name, at moments that it chooses. */
import { inspect } from 'node:util';
import { resetApp } from '../apps/app-faults.ts';
import type { SimApp } from '../apps/sim-app.ts';
import { appsOf } from '../apps/sim-apps.ts';
import type { SimProcess } from '../cluster/process.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { FaultInjector } from '../faults/injector.ts';
import { checkInteger, type Faults } from './options.ts';
import { outsideProcesses } from './process-context.ts';
import { disturbMember, disturbProcess, skewClock, type TimedFault } from './targeted-faults.ts';

const leaderPollMs = 10;

/**
 * A name that has no target throws, so that a test never passes without its fault. Random faults
 * can crash a process or cause an election at any time, so a fault that this prevents is only
 * reported as skipped.
 */
export class ScriptedFaults {
  /** Describes the first fault that was skipped, and why. */
  firstSkipped: string | undefined;
  readonly faults: Faults = {
    crash: (name, durationMs) => this.#disturb('crash', name, durationMs),
    pause: (name, durationMs) => this.#disturb('pause', name, durationMs),
    partition: (name, durationMs) => this.#disturb('partition', name, durationMs),
    resetConnections: (name) => {
      const app = this.#processNamed(name);
      if (app.alive) this.#inject(() => resetApp(app));
      else this.#skip('resetConnections', name, `${name} was down`);
    },
    skewClock: (name, offsetMs) => {
      checkInteger('offsetMs', offsetMs, -1e12, 1e12);
      this.#inject(() => skewClock(this.#processNamed(name), offsetMs));
    },
  };
  readonly #cluster: SimCluster;
  readonly #injector: FaultInjector;
  /** The faults of `leader` that wait for an election to end. */
  readonly #waiting = new Set<{ readonly fault: TimedFault }>();
  /** When the last scripted pause of each process ends. */
  readonly #resumesMs = new Map<SimProcess, number>();

  constructor(cluster: SimCluster, injector: FaultInjector) {
    this.#cluster = cluster;
    this.#injector = injector;
  }

  /** Returns when the scripted pauses of a process end, or the current time if it has none. */
  resumesMsOf(app: SimApp): number {
    return Math.max(this.#cluster.scheduler.nowMs, this.#resumesMs.get(app.process!) ?? 0);
  }

  /** Skips the faults that are still waiting, so that they do not strike in the next stage. */
  endStage(stage: string): void {
    for (const { fault } of this.#waiting) this.#skip(fault, 'leader', `${stage} returned during an election`);
    this.#waiting.clear();
  }

  #disturb(fault: TimedFault, name: string, durationMs: number): void {
    checkInteger('durationMs', durationMs, 0, 1e12);
    const context = { cluster: this.#cluster, injector: this.#injector, forMs: durationMs };
    const members = new Map(this.#cluster.members.map((member) => [member.name, member]));
    const others = [...members.keys(), 'leader'];
    if (this.#running().some((app) => app.name === name) || !others.includes(name)) {
      const app = this.#processNamed(name, others);
      if (fault === 'pause' && !app.alive) this.#skip(fault, name, `${name} was down`);
      else this.#inject(() => disturbProcess(context, fault, app));
      const endMs = this.#cluster.scheduler.nowMs + durationMs;
      if (fault === 'pause' && app.alive) this.#resumesMs.set(app.process!, Math.max(this.resumesMsOf(app), endMs));
    } else if (name === 'leader') this.#disturbLeader(fault, (leader) => disturbMember(context, fault, leader));
    else this.#inject(() => disturbMember(context, fault, members.get(name)!));
  }

  #disturbLeader(fault: TimedFault, disturb: (leader: SimMember) => string): void {
    const waiting = { fault };
    const attempt = (): void => {
      if (!this.#waiting.has(waiting)) return;
      const leader = this.#cluster.leader();
      if (leader === undefined) {
        this.#cluster.scheduler.after(leaderPollMs, attempt);
        return;
      }
      this.#waiting.delete(waiting);
      this.#inject(() => disturb(leader));
    };
    this.#waiting.add(waiting);
    attempt();
  }

  #running(): SimApp[] {
    return appsOf(this.#cluster).all.filter((app) => app.isTarget);
  }

  #processNamed(name: string, others: readonly string[] = []): SimApp {
    const app = this.#running().find((one) => one.name === name);
    if (app !== undefined) return app;
    const names = [...this.#running().map((one) => one.name), ...others].join(', ') || 'none';
    throw new TypeError(`cannot inject a fault into ${inspect(name)}; the possible targets are now: ${names}`);
  }

  #inject(fault: () => string): void {
    const { counts } = this.#injector;
    this.#cluster.trace.addFault(outsideProcesses(fault));
    counts.set('scripted', (counts.get('scripted') ?? 0) + 1);
  }

  #skip(method: keyof Faults, name: string, reason: string): void {
    const text = `faults.${method}(${inspect(name)}) was skipped, because ${reason}`;
    this.#cluster.trace.add(text);
    this.firstSkipped ??= `${text}.`;
  }
}
