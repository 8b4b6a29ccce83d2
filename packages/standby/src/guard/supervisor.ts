/**
 * When the steps of a program are started, started again, and stopped: in reverse, before the lease
 * can have ended; how one is killed: `running-command.ts`. Knows no process and no clock: the guard
 * gives it both.
 */
import type { Clock, Timer } from '@quorate/base';
import { HealthWatch } from './health-watch.ts';
import type { FromGuard, LeaseLimits, Plan, Step, StopReason, Words } from './protocol.ts';
import { type Launch, RunningCommand } from './running-command.ts';

/** The world of a supervisor. */
export interface Surroundings {
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  readonly launch: Launch;
  readonly tell: (message: FromGuard) => void;
  /** What must be run, in this order, should the supervisor come to an end before it has. */
  readonly owe: (undos: readonly Words[]) => void;
}

/** When it is said that a step holds the others up. */
const reminderMs = 10_000;
/** A restart that lies back so long does not count any more. */
const restartCountsMs = 600_000;

/** A step that was begun. */
interface Begun {
  readonly step: Step;
  readonly running: RunningCommand;
  monitor: HealthWatch | undefined;
  reminder: Timer | undefined;
}

export class Supervisor {
  readonly #plan: Plan;
  readonly #world: Surroundings;
  /** When each step was started again here. */
  readonly #restartedMs = new Map<Step, number[]>();
  #health: HealthWatch | undefined;
  /** In the order of the plan. */
  readonly #begun: Begun[] = [];
  /** While steps are stopped: so many are to remain. */
  #remaining: number | undefined;
  /** Undo commands of begun steps, the latest first. */
  #owed: readonly Words[] = [];
  #limits: LeaseLimits;
  #stopTimer: Timer | undefined;
  #killTimer: Timer | undefined;
  #reason: StopReason | undefined;
  #hasStopped = false;

  /** Begins at once. */
  constructor(plan: Plan, limits: LeaseLimits, world: Surroundings) {
    this.#plan = plan;
    this.#world = world;
    this.#limits = limits;
    this.renewed(limits);
    this.#begin(0);
  }

  /** The lease lives longer. */
  renewed(limits: LeaseLimits): void {
    const { clock, tell } = this.#world;
    if (this.#hasStopped) return;
    this.#limits = limits;
    this.#cancelTimers();
    this.#stopTimer = clock.after(limits.stopAtMs - clock.nowMs(), () => this.stop({ why: 'lease' }));
    this.#killTimer = clock.after(limits.killAtMs - clock.nowMs(), () => this.kill({ why: 'lease' }));
    tell({ kind: 'heard', limits });
  }

  /** Stops everything in reverse order, once. */
  stop(reason: StopReason): void {
    if (this.#reason !== undefined) return;
    this.#reason = reason;
    this.#world.tell({ kind: 'stopping', reason });
    this.#stopDownTo(0);
  }

  /**
   * Ends every step at once. Undo commands still run: a disk or an address that is given up late is
   * better than one that two machines keep.
   */
  kill(reason: StopReason): void {
    this.stop(reason);
    for (const { running } of this.#begun) running.kill();
  }

  #begin(index: number): void {
    const { clock, tell } = this.#world;
    const step = this.#plan.steps[index];
    if (this.#remaining !== undefined) return;
    if (step === undefined) {
      tell({ kind: 'running' });
      this.#watchHealth();
      return;
    }
    const { name, stays, undo, monitor } = step;
    if (undo !== undefined) this.#owe([undo, ...this.#owed]);
    const running = new RunningCommand(step.command, this.#world, (end) => {
      const isDone = !stays && end.at === 'exit' && end.code === 0;
      if (isDone) this.#goOn(index);
      else this.#failed(index, { why: 'ended', step: name, end });
    });
    const isMonitored = monitor !== undefined;
    const remind = (): void => tell({ kind: 'waiting', step: name, ...(isMonitored ? { isMonitored } : {}) });
    const reminder = stays && !isMonitored ? undefined : clock.after(reminderMs, remind);
    this.#begun.push({ step, running, monitor: undefined, reminder });
    if (running.pid !== undefined) tell({ kind: 'started', step: name, pid: running.pid });
    if (stays) this.#goOn(index);
  }

  /** The step has ended well or stays: the next one begins, when the monitor says that it may. */
  #goOn(index: number): void {
    if (this.#isStopped(index)) return;
    const begun = this.#begun[index]!;
    const { name, monitor } = begun.step;
    const onWell = (): void => {
      begun.reminder?.cancel();
      this.#begin(index + 1);
    };
    if (monitor === undefined) {
      onWell();
      return;
    }
    const onFailure = (detail: string): void => this.#failed(index, { why: 'unhealthy', step: name, detail });
    begun.monitor = new HealthWatch(monitor, { ...this.#world, onWell, onFailure });
    begun.monitor.start();
  }

  #watchHealth(): void {
    if (this.#plan.health === undefined) return;
    const onFailure = (detail: string): void => this.stop({ why: 'unhealthy', detail });
    this.#health = new HealthWatch(this.#plan.health, { ...this.#world, onFailure });
    this.#health.start();
  }

  /** The step is started again here, if that is allowed; otherwise all ends. */
  #failed(index: number, reason: StopReason): void {
    if (this.#isStopped(index)) return;
    const step = this.#plan.steps[index]!;
    const nowMs = this.#world.clock.nowMs();
    const recent = (this.#restartedMs.get(step) ?? []).filter((atMs) => nowMs - atMs < restartCountsMs);
    const left = (step.restarts ?? 0) - recent.length - 1;
    if (left < 0) {
      this.stop(reason);
      return;
    }
    this.#restartedMs.set(step, [...recent, nowMs]);
    this.#world.tell({ kind: 'restarting', step: step.name, reason, left });
    this.#stopDownTo(index);
  }

  /** It is being stopped, or will be soon: what becomes of it is no news. */
  #isStopped(index: number): boolean {
    return this.#remaining !== undefined && index >= this.#remaining;
  }

  /** Stops the steps behind the first `remaining`, and then begins again there unless all ends. */
  #stopDownTo(remaining: number): void {
    const isBusy = this.#remaining !== undefined;
    this.#remaining = Math.min(remaining, this.#remaining ?? remaining);
    // The one that is just being stopped may have less time now.
    if (isBusy) void this.#begun.at(-1)?.running.stop(this.#patienceMs());
    else void this.#stopSteps();
  }

  async #stopSteps(): Promise<void> {
    // Monitors stop first: that of a virtual IP must not restore it once the role may be lost.
    const checks = [this.#health?.stop(), ...this.#begun.slice(this.#remaining).map(({ monitor }) => monitor?.stop())];
    while (this.#begun.length > this.#remaining!) {
      const { step, running, monitor, reminder } = this.#begun.at(-1)!;
      reminder?.cancel();
      checks.push(monitor?.stop());
      if (await running.stop(this.#patienceMs())) this.#world.tell({ kind: 'killed', step: step.name });
      if (step.undo !== undefined) {
        await this.#undo(step.name, step.undo);
        this.#owe(this.#owed.slice(1));
      }
      this.#begun.pop();
    }
    await Promise.all(checks);
    // More was to be stopped meanwhile.
    if (this.#begun.length > this.#remaining!) return this.#stopSteps();
    if (this.#reason === undefined) {
      const next = this.#remaining!;
      this.#remaining = undefined;
      this.#begin(next);
      return;
    }
    this.#cancelTimers();
    this.#hasStopped = true;
    this.#world.tell({ kind: 'stopped', reason: this.#reason });
  }

  /** Each step gets its share when there is no more time than until the end of the lease. */
  #patienceMs(): number {
    const { stopTimeoutMs } = this.#plan;
    if (this.#reason?.why !== 'lease' && this.#reason?.why !== 'orphan') return stopTimeoutMs;
    const left = this.#begun.reduce((sum, { step }) => sum + (step.undo === undefined ? 1 : 2), 0);
    return Math.min((this.#limits.killAtMs - this.#world.clock.nowMs()) / left, stopTimeoutMs);
  }

  async #undo(step: string, command: Words): Promise<void> {
    const { clock, tell } = this.#world;
    const running = new RunningCommand(command, this.#world, (end) => {
      timer.cancel();
      running.kill();
      tell({ kind: 'undone', step, end });
    });
    const timer = clock.after(this.#plan.stopTimeoutMs, () => running.kill());
    await running.gone;
  }

  #owe(undos: readonly Words[]): void {
    this.#owed = undos;
    this.#world.owe(undos);
  }

  #cancelTimers(): void {
    this.#stopTimer?.cancel();
    this.#killTimer?.cancel();
  }
}
