/**
 * Checks one run of a plan from the processes that the guard starts and signals: the order of steps
 * and undo commands, stop timeouts, monitors and local restarts.
 */
import type { FromGuard, LeaseLimits, Plan, Step, StopReason } from '@quorate/standby/runner';
import type { Fail } from './conditions.ts';
import { MonitorChecks, timerSlackMs } from './monitor-checks.ts';

/** The latest start of a step. */
interface StartedStep {
  readonly step: Step;
  /** Number of its processes that are alive. */
  processCount: number;
  /** How its main process ended, once the guard knows. */
  outcome: 'done' | 'failed' | undefined;
  terminatedMs: number | undefined;
  undoStartedMs: number | undefined;
  readonly startedMs: number;
  /** Whether it failed to start, so that its undo command need not succeed. */
  isFailedStart: boolean;
  undo: 'pending' | 'running' | 'failed' | 'done';
  monitor: MonitorChecks | undefined;
}

/** Covers the interval at which the guard looks for remaining processes. */
const pollSlackMs = 120;
/** The manual's interval between attempts of an undo command. */
const undoRetryMs = 1_000;
/** The manual's time after which a long-running step without a monitor has started. */
const startupMs = 1_000;

export class StepChecks {
  /** False after a fault that delays the guard or its signals, which voids all time limits. */
  isTimely = true;
  /** Whether all steps have been up at the same time. */
  wasReady = false;
  /** Whether the guard has given up because a step or the health check failed. */
  hasFailed = false;
  /** Whether the guard has reported the end of the run. */
  isOver = false;
  limits: LeaseLimits | undefined;
  readonly #plan: Plan;
  readonly #nowMs: () => number;
  readonly #fail: Fail;
  readonly #started: StartedStep[] = [];
  readonly #restartCounts = new Map<string, number>();
  /** The steps that the dead man's switch is undoing again, because the guard died before it could record the result. */
  readonly #repeatedUndos = new Set<number>();
  #health: MonitorChecks | undefined;
  /** The first step that must stop, for a restart or for good. */
  #stopFrom = Number.POSITIVE_INFINITY;
  #isStopping = false;
  #mayKill = false;
  #isGuardDead = false;
  #mustKill = false;
  #hasPassedDeadline = false;
  #eventMs: number;

  /** `nowMs` reads the host's clock. */
  constructor(plan: Plan, nowMs: () => number, fail: Fail) {
    this.#plan = plan;
    this.#nowMs = nowMs;
    this.#fail = fail;
    this.#eventMs = nowMs();
  }

  get isRunning(): boolean {
    return this.#started.some(({ processCount }) => processCount > 0);
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  /** Whether every started step has exited and was undone. */
  get isCleanedUp(): boolean {
    return this.#started.every(isCleanedUp);
  }

  /** Whether the runner has nothing left to wait for. */
  get isFinished(): boolean {
    return this.#started.every(isCleanedUp) && this.#repeatedUndos.size === 0;
  }

  /** Whether an undo command has failed, and has not succeeded since. */
  get hasFailedUndo(): boolean {
    return this.#started.some(({ undo }) => undo === 'failed');
  }

  /** Whether the run is waiting for an undo command, which has no time limit. */
  get isUndoing(): boolean {
    return this.#started.some(({ undo }) => undo === 'running' || undo === 'failed');
  }

  /** Notes an event after which the guard must stop, and need not grant the stop timeout. */
  aborted(cause: 'runner died' | 'guard died' | 'kill requested'): void {
    this.#mayKill = true;
    this.#mustKill ||= cause !== 'runner died';
    this.#isGuardDead ||= cause === 'guard died';
    this.#eventMs = this.#nowMs();
    // The guard learns of the other causes a moment later.
    this.#stopFrom = 0;
    this.#isStopping = true;
  }

  guardSent(message: FromGuard): void {
    // A late renewal does not take back the deadline that has passed.
    this.#hasPassedDeadline ||= this.#isPastDeadline;
    if (message.kind === 'heard') this.limits = message.limits;
    else if (message.kind === 'restarting') this.#restarting(message.step, message.reason);
    else if (message.kind === 'stopping') this.#stopping(message.reason);
    else if (message.kind === 'running') this.#running();
    else if (message.kind === 'stopped') {
      const isBlocked = message.reason.why === 'blocked';
      if (!this.#started.every(isBlocked && this.#mayGiveUp ? isSettled : isCleanedUp))
        this.#fail('is reported as stopped before its cleanup');
      if (isBlocked && this.isFinished) this.#fail('is reported as blocked after its cleanup');
      this.isOver = true;
      this.hasFailed ||= message.reason.why === 'ended';
      this.#isStopping = true;
    }
  }

  stepStarted(index: number): void {
    const step = this.#plan.steps[index]!;
    if (this.#isStopping && !this.#mayKill) this.#fail(`starts ${step.name} while it is stopping`);
    if (!this.#areUp(index)) this.#fail(`starts ${step.name} before the earlier steps are up`);
    if (!this.#started.slice(index).every(isCleanedUp)) this.#fail(`starts ${step.name} again before the cleanup`);
    if (!this.#isStopping) this.#stopFrom = Number.POSITIVE_INFINITY;
    this.#started.length = index;
    const fresh = { outcome: undefined, terminatedMs: undefined, undoStartedMs: undefined, monitor: undefined };
    const startedMs = this.#nowMs();
    this.#started.push({ step, processCount: 1, startedMs, isFailedStart: false, undo: 'pending', ...fresh });
    this.#eventMs = this.#nowMs();
  }

  /** Notes that a step has gained or lost a process. */
  processesChanged(index: number, by: 1 | -1): void {
    this.#started[index]!.processCount += by;
    this.#eventMs = this.#nowMs();
  }

  stepReaped(index: number, isSuccess: boolean): void {
    const started = this.#started[index]!;
    started.outcome = isSuccess && !started.step.stays ? 'done' : 'failed';
    this.#eventMs = this.#nowMs();
  }

  stepSignaled(index: number, signal: string): void {
    const started = this.#started[index]!;
    const { name } = started.step;
    const nowMs = this.#nowMs();
    if (index < this.#stopFrom) this.#fail(`sends ${signal} to ${name} without a reason`);
    if (signal === 'SIGTERM') {
      if (!this.#areCleanedUpAfter(index)) this.#fail(`stops ${name} before the later steps`);
      started.terminatedMs ??= nowMs;
      this.#eventMs = nowMs;
      return;
    }
    const dueMs = Math.min((started.terminatedMs ?? nowMs) + this.#plan.stopTimeoutMs, this.limits?.killAtMs ?? 0);
    if (!this.#mayKill && nowMs < dueMs - timerSlackMs) this.#fail(`kills ${name} before its stop timeout`);
  }

  undoStarted(index: number): void {
    const started = this.#started[index];
    const { name } = this.#plan.steps[index]!;
    if (started === undefined) return void this.#fail(`undoes ${name}, which has not started`);
    if (started.processCount > 0) this.#fail(`undoes ${name} while it is running`);
    if (!this.#areCleanedUpAfter(index)) this.#fail(`undoes ${name} before the later steps`);
    if (started.undo === 'done' && !this.#isGuardDead) this.#fail(`undoes ${name} twice`);
    started.undoStartedMs = this.#nowMs();
    if (started.undo === 'done') this.#repeatedUndos.add(index);
    else started.undo = 'running';
    this.#eventMs = this.#nowMs();
  }

  /** `code` is null if the command was killed. */
  undoEnded(index: number, code: number | null): void {
    const started = this.#started[index];
    if (started === undefined) return;
    const isLate = this.#nowMs() - started.undoStartedMs! >= this.#plan.stopTimeoutMs - timerSlackMs;
    if (code === null && !this.#isGuardDead && !(isLate && (this.#mayGiveUp || started.isFailedStart)))
      this.#fail(`kills the undo command of ${started.step.name} too early`);
    if (code === 0 || started.isFailedStart) {
      started.undo = 'done';
      this.#repeatedUndos.delete(index);
    } else if (started.undo !== 'done') {
      started.undo = 'failed';
    }
    this.#eventMs = this.#nowMs();
  }

  /** Notes a run of a step's monitor, or of the health check for -1. Returns its observer. */
  checkStarted(index: number): { killed(): void; ended(isSuccess: boolean): void } {
    const started = this.#started[index];
    if (started !== undefined) started.monitor ??= new MonitorChecks(started.step.monitor!, this.#nowMs());
    const monitor = started?.monitor ?? this.#health;
    const isDue = (): boolean => monitor === (started === undefined ? this.#health : this.#started[index]?.monitor);
    const isStopped = (): boolean =>
      !isDue() || (started === undefined ? this.#plan.steps.length : index) >= this.#stopFrom;
    // A monitor of an earlier step is stopped in its turn if a restart becomes a stop.
    if (monitor === undefined || (started?.terminatedMs ?? started?.undoStartedMs) !== undefined)
      this.#fail(`runs ${this.#checkName(index)} while its step is not up`);
    this.#failCheck(index, monitor?.started(this.#nowMs()));
    return {
      killed: () => this.#failCheck(index, isStopped() ? undefined : monitor?.killed(this.#nowMs())),
      ended: (isSuccess) => monitor?.ended(isSuccess, this.#nowMs()),
    };
  }

  /** Checks that nothing is overdue. */
  poll(): void {
    if (!this.isTimely) return;
    const nowMs = this.#nowMs();
    const idleMs = nowMs - this.#eventMs;
    if (!this.#isStopping && nowMs > (this.limits?.stopAtMs ?? nowMs) + timerSlackMs)
      this.#fail('keeps running although its lease was not renewed');
    for (const [index, { step, outcome, monitor }] of this.#started.slice(0, this.#stopFrom).entries()) {
      if (outcome === 'failed') this.#fail(`ignores the exit of ${step.name}`);
      this.#failCheck(index, monitor?.overdue(nowMs));
    }
    if (this.#stopFrom === Number.POSITIVE_INFINITY) {
      this.#failCheck(-1, this.#health?.overdue(nowMs));
      const count = this.#started.length;
      const last = this.#started.at(-1);
      if (last === undefined || idleMs <= pollSlackMs) return;
      const isStarted = last.step.stays || last.outcome === 'done';
      if (isStarted && last.step.monitor !== undefined && last.monitor === undefined)
        this.#fail(`never runs the monitor of ${last.step.name}`);
      if (isStarted && last.step.monitor === undefined && (count < this.#plan.steps.length || !this.wasReady))
        this.#fail(`does not continue after ${last.step.name}`);
    } else if (this.#mustKill && this.isRunning && idleMs > pollSlackMs) {
      this.#fail(this.#isGuardDead ? 'outlives its guard' : 'survives a second signal');
    } else if (this.isUndoing) {
      const isWaiting = !this.#mayGiveUp && !this.#started.some(({ undo }) => undo === 'running');
      if (isWaiting && idleMs > undoRetryMs + pollSlackMs) this.#fail('does not retry a failed undo command');
    } else if (idleMs > this.#plan.stopTimeoutMs + pollSlackMs && !(this.#isStopping && this.isFinished)) {
      this.#fail(`makes no progress in ${this.#isStopping ? 'stopping' : 'restarting'}`);
    }
  }

  #running(): void {
    const { steps, health } = this.#plan;
    if (!this.#areUp(steps.length)) this.#fail('is reported as ready before all steps are up');
    this.wasReady = true;
    this.#health = health && new MonitorChecks(health, this.#nowMs());
  }

  #restarting(name: string, reason: StopReason): void {
    const count = (this.#restartCounts.get(name) ?? 0) + 1;
    const index = this.#checkFailure(name, reason);
    this.#restartCounts.set(name, count);
    if (count > (this.#plan.steps[index]!.restarts ?? 0)) this.#fail(`restarts ${name} more often than allowed`);
    this.#stopFrom = Math.min(this.#stopFrom, index);
    this.#health = undefined;
    this.#eventMs = this.#nowMs();
  }

  #stopping(reason: StopReason): void {
    if (reason.why === 'ended' || reason.why === 'unhealthy') {
      const { name = '', restarts = 0 } = this.#plan.steps[this.#checkFailure(reason.step, reason)] ?? {};
      if ((this.#restartCounts.get(name) ?? 0) < restarts) this.#fail(`gives up although ${name} has restarts left`);
      this.hasFailed = true;
    }
    this.#mayKill ||= reason.why === 'lease';
    if (this.#stopFrom === Number.POSITIVE_INFINITY) this.#eventMs = this.#nowMs();
    this.#stopFrom = 0;
    this.#isStopping = true;
  }

  /** Checks that a reported failure has occurred. Returns the index of its step, or -1. */
  #checkFailure(name: string | undefined, { why }: StopReason): number {
    const index = this.#plan.steps.findIndex((step) => step.name === name);
    const started = this.#started[index];
    const monitor = index < 0 ? this.#health : started?.monitor;
    if (why === 'unhealthy' && monitor?.mayBeUnhealthy !== true) this.#failCheck(index, 'has not failed often enough');
    if (why === 'ended' && (started?.outcome !== 'failed' || started.terminatedMs !== undefined))
      this.#fail(`blames ${name}, which has not failed`);
    if (started !== undefined) started.isFailedStart = this.#isStarting(started);
    return index;
  }

  #isStarting({ step, outcome, monitor, startedMs }: StartedStep): boolean {
    if (!step.stays) return outcome !== 'done';
    return step.monitor === undefined ? this.#nowMs() - startedMs < startupMs : monitor?.hasPassed !== true;
  }

  get #isPastDeadline(): boolean {
    return this.#nowMs() >= (this.limits?.killAtMs ?? Number.POSITIVE_INFINITY) - timerSlackMs;
  }

  /** Whether a failed undo command need not be retried before the earlier steps are stopped. */
  get #mayGiveUp(): boolean {
    return this.#mustKill || this.#hasPassedDeadline || this.#isPastDeadline;
  }

  /** Checks whether the first `count` steps are up, as far as the guard knows. */
  #areUp(count: number): boolean {
    const isUp = ({ step, outcome, monitor, terminatedMs, undoStartedMs }: StartedStep): boolean =>
      outcome === (step.stays ? undefined : 'done') &&
      (step.monitor === undefined || monitor?.hasPassed === true) &&
      (terminatedMs ?? undoStartedMs) === undefined;
    return this.#started.length >= count && this.#started.slice(0, count).every(isUp);
  }

  #areCleanedUpAfter(index: number): boolean {
    return this.#started.slice(index + 1).every(this.#mayGiveUp ? isSettled : isCleanedUp);
  }

  #failCheck(index: number, violation: string | undefined): void {
    if (violation !== undefined && this.isTimely) this.#fail(`has a problem: ${this.#checkName(index)} ${violation}`);
  }

  #checkName(index: number): string {
    return index < 0 ? 'the health check' : `the monitor of ${this.#plan.steps[index]!.name}`;
  }
}

function isCleanedUp({ step, processCount, undo }: StartedStep): boolean {
  return processCount === 0 && (step.undo === undefined || undo === 'done');
}

function isSettled(started: StartedStep): boolean {
  return isCleanedUp(started) || started.undo === 'failed';
}
