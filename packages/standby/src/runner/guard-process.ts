/**
 * The runner's end of a guard: starts it, sends it the renewals of the lease, and receives the
 * state of the program.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { machineClock } from '@quorate/base/node';
import { isSessionAlive, signalProcess, signalSession } from '../guard/process-session.ts';
import type { FromGuard, LeaseLimits, Plan, StopReason, ToGuard } from '../guard/protocol.ts';

interface GuardTask {
  readonly plan: Plan;
  readonly limits: LeaseLimits;
  /** Variables for the program, beside the runner's own. */
  readonly environment: Readonly<Record<string, string>>;
  readonly onMessage: (message: FromGuard) => void;
}

/** A task in progress. */
interface Run {
  readonly task: GuardTask;
  readonly finish: (reason: StopReason) => void;
  /** Sessions in which the guard started commands. */
  readonly sessions: Set<number>;
  /** The process that keeps the watchdog device open. */
  watchdogHolder?: number;
  limits: LeaseLimits;
  /** The guard has received it. */
  hasBegun: boolean;
  /** The guard was killed because it did not stop everything in time. */
  isOverdue: boolean;
  /** When undo commands that are left over are given up. */
  undoneByMs: number | undefined;
  watch: { cancel: () => void } | undefined;
}

/** Interval of the check for processes left without a guard. */
const lookMs = 50;

/**
 * Runs the program each time the member is active, through a guard in a process of its own. That
 * starts at once, so that a take-over does not wait for it, and is replaced at the next run when it
 * was killed.
 */
export class GuardProcess {
  readonly #program: string;
  #child: ChildProcess;
  #isReady = false;
  /** Ends what the guard leaves behind when it is killed; see DeadManSwitch. */
  #lastResort: number | undefined;
  #run: Run | undefined;

  /** `program` is its file. */
  constructor(program: string) {
    this.#program = program;
    this.#child = this.#start();
  }

  /** Resolves with the reason when all processes of the program have ended. Never rejects. */
  run(task: GuardTask): Promise<StopReason> {
    if (!this.#child.connected) this.#child = this.#start();
    return new Promise((finish) => {
      const { limits } = task;
      const fresh = { hasBegun: false, isOverdue: false, undoneByMs: undefined, watch: undefined };
      this.#run = { task, finish, sessions: new Set(), limits, ...fresh };
      this.#begin();
    });
  }

  renewed(limits: LeaseLimits): void {
    if (this.#run === undefined) return;
    this.#run.limits = limits;
    if (this.#run.hasBegun) this.#send({ kind: 'renewed', limits });
  }

  /** `lease`: in the time that is left of it. */
  stop(why: 'order' | 'lease'): void {
    if (this.#run?.hasBegun === true) this.#send({ kind: 'stop', why });
    else this.#finish({ why });
  }

  /** Ends everything at once. */
  kill(): void {
    if (this.#run?.hasBegun === true) this.#send({ kind: 'kill' });
    else this.#finish({ why: 'order' });
  }

  /** Ends the guard itself. Only while no program runs. */
  close(): void {
    this.#child.kill('SIGKILL');
  }

  #start(): ChildProcess {
    this.#isReady = false;
    const child = spawn(process.execPath, [this.#program], {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      // The service manager hears from the runner alone: the end of the program is not that of the
      // service.
      env: { ...process.env, NOTIFY_SOCKET: undefined },
      // Ctrl-C is for the runner alone.
      detached: true,
    });
    child.on('message', (message: FromGuard) => this.#heard(message));
    child.once('error', ({ code, message }: NodeJS.ErrnoException) => {
      if (child.pid === undefined)
        this.#finish({ why: 'ended', step: 'the guard', end: { at: 'start', reason: code ?? message } });
    });
    // All it had to say has been heard then.
    child.once('disconnect', () => this.#lost());
    return child;
  }

  /** Waits until the guard listens: before, the limits would be outdated when it reads them. */
  #begin(): void {
    const run = this.#run;
    if (!this.#isReady || run === undefined) return;
    const { plan, environment } = run.task;
    run.hasBegun = true;
    this.#watchGuard(run, run.limits);
    this.#send({ kind: 'run', plan, limits: run.limits, environment });
  }

  #send(message: ToGuard): void {
    if (this.#child.connected) this.#child.send(message, () => {});
  }

  #heard(message: FromGuard): void {
    if (message.kind === 'ready') {
      this.#lastResort = message.lastResort;
      this.#isReady = true;
      this.#begin();
    }
    const run = this.#run;
    if (run === undefined) return;
    if (message.kind === 'heard') this.#watchGuard(run, message.limits);
    if (message.kind === 'launched') run.sessions.add(message.session);
    if (message.kind === 'gone') run.sessions.delete(message.session);
    if (message.kind === 'armed') run.watchdogHolder = message.holder;
    run.task.onMessage(message);
    if (message.kind === 'stopped') this.#finish(message.reason);
  }

  /** A guard that is frozen cannot stop anything. Killed, it takes everything with it. */
  #watchGuard(run: Run, { killAtMs, endsAtMs }: LeaseLimits): void {
    run.watch?.cancel();
    const lateMs = (killAtMs + endsAtMs) / 2;
    run.watch = machineClock.after(lateMs - machineClock.nowMs(), () => {
      run.isOverdue = true;
      this.#child.kill('SIGKILL');
    });
  }

  /** The guard is dead. */
  #lost(): void {
    const run = this.#run;
    if (run === undefined) return;
    run.watch?.cancel();
    const left = [...run.sessions].filter(isSessionAlive);
    for (const session of left) signalSession(session, 'SIGKILL');
    if (left.length > 0 || this.#isUndoing(run) || this.#isDisarming(run))
      machineClock.after(lookMs, () => this.#lost());
    else this.#finish({ why: run.isOverdue ? 'lease' : 'guard' });
  }

  /** The undo commands have as long as a guard would give them. */
  #isUndoing(run: Run): boolean {
    if (this.#lastResort === undefined || !isSessionAlive(this.#lastResort)) return false;
    const { steps, stopTimeoutMs, watchdog } = run.task.plan;
    const undoCount = steps.filter(({ undo }) => undo !== undefined).length + (watchdog === undefined ? 0 : 1);
    run.undoneByMs ??= machineClock.nowMs() + undoCount * stopTimeoutMs;
    if (machineClock.nowMs() >= run.undoneByMs) signalSession(this.#lastResort, 'SIGKILL');
    return true;
  }

  /** Disarms the watchdog if the dead man's switch was killed before it could. */
  #isDisarming({ watchdogHolder }: Run): boolean {
    if (watchdogHolder === undefined || !isSessionAlive(watchdogHolder)) return false;
    signalProcess(watchdogHolder, 'SIGUSR1');
    return true;
  }

  #finish(reason: StopReason): void {
    this.#run?.watch?.cancel();
    this.#run?.finish(reason);
    this.#run = undefined;
  }
}
