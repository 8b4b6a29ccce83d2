/**
 * The commands of a plan during one term: steps, monitors and undo commands. They fail, hang and
 * leave processes behind, with delays around the guard's timers, and report to the checks.
 */
import type { FromGuard, Plan } from '@quorate/standby/runner';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { Instance } from './checks/safety-checks.ts';
import { StepChecks } from './checks/step-checks.ts';
import { around } from './layout.ts';
import type { OsProcess } from './os/host.ts';
import { watchdogTimeoutMs } from './os/watchdog-device.ts';
import type { Group, Site } from './site.ts';

export interface ProgramOptions {
  readonly site: Site;
  readonly group: Group;
  readonly plan: Plan;
  readonly token: number;
  readonly guard: OsProcess;
  /** Returns until when the runner cannot act: infinity once it is dead. */
  readonly runnerBlockedUntilMs: () => number;
  /** Whether another term's program on this host may have written the state file. */
  readonly sharesStateFile: () => boolean;
  /** Called when the cleanup after the death of the guard may outlast the watchdog's timeout. */
  readonly onWatchdogAtRisk: () => void;
  /** Called when an undo command is slow or has to be retried. */
  readonly onUndoDelay: (forMs: number) => void;
  /** The state that the host's previous program wrote, if no other host has had the role since. */
  readonly ownState: string | undefined;
}

/** Time that a guard or runner needs to kill a program once it resumes. */
const resumeMs = 60;

export class Program extends StepChecks implements Instance {
  readonly guard: OsProcess;
  written: string | undefined;
  ignoresSigterm = false;
  readonly #options: ProgramOptions;
  readonly #site: Site;
  /** The main process of each step's latest start. */
  readonly #steps: OsProcess[] = [];
  /** Number of upcoming runs in which each monitor fails. */
  readonly #badChecks = new Map<number, number>();
  #writeCount = 0;
  #hasRun = false;
  /** True once nothing can be expected to clean up, or no longer in time. */
  #isAbandoned = false;
  /** Until this time, undo commands fail. */
  #busyUntilMs = 0;

  constructor(options: ProgramOptions) {
    const { site, group, plan, token, guard } = options;
    super(
      plan,
      () => guard.host.clock.nowMs,
      (violation) => {
        if (!this.#isAbandoned) group.fail(`the program of ${guard.host.name} with token ${token} ${violation}`);
      },
    );
    this.#options = options;
    this.#site = site;
    this.guard = guard;
    this.isTimely = guard.pausedUntilMs < site.nowMs;
  }

  override get isCleanedUp(): boolean {
    return super.isCleanedUp || (this.#isAbandoned && !this.isRunning);
  }

  /** A runner that starts after this one has died disarms the watchdog. */
  get #mayBeDisarmed(): boolean {
    return this.#options.runnerBlockedUntilMs() === Number.POSITIVE_INFINITY;
  }

  get leftMs(): number | undefined {
    return this.limits && this.limits.endsAtMs - this.guard.host.clock.nowMs;
  }

  get isUnstoppable(): boolean {
    const { nowMs } = this.#site;
    const { host, pausedUntilMs } = this.guard;
    if (nowMs < host.pausedUntilMs + resumeMs) return true;
    // The watchdog pauses with its host.
    if (this.isStuck && host.pausedUntilMs > nowMs - 2 * watchdogTimeoutMs - 4_000) return true;
    return nowMs < Math.min(pausedUntilMs, this.#options.runnerBlockedUntilMs()) + resumeMs;
  }

  /** Whether a step is in uninterruptible I/O. */
  get isStuck(): boolean {
    return this.#steps.some(({ alive, stuckUntilMs }) => alive && stuckUntilMs > 0);
  }

  /** Notes that all processes of the service are about to be killed. */
  abandon(): void {
    this.#isAbandoned = true;
    this.aborted('guard died');
  }

  override poll(): void {
    const { plan, group } = this.#options;
    const { host } = this.guard;
    if (!this.isCleanedUp || !this.isStopping) super.poll();
    if (
      plan.watchdog !== undefined &&
      this.hasFailedUndo &&
      !this.#isAbandoned &&
      !this.#mayBeDisarmed &&
      !host.watchdog.isArmed
    )
      group.fail(`${host.name} disarms its watchdog although an undo command has failed`);
  }

  override guardSent(message: FromGuard): void {
    const site = this.#site;
    const { group, token } = this.#options;
    super.guardSent(message);
    if (message.kind === 'restarting') site.reached('a step is restarted locally');
    if (message.kind === 'killed') site.reached('a step is killed after its stop timeout');
    if (message.kind === 'blocked') site.reached('a host keeps its role for an undo command');
    if (message.kind === 'stopped' && message.reason.why === 'blocked') site.reached('an undo command is given up');
    if (message.kind !== 'restarting' && message.kind !== 'stopping') return;
    const { why } = message.reason;
    if (why === 'unhealthy') site.reached('a monitor fails');
    if (why === 'lease') site.reached('a guard stops a program whose lease is expiring');
    if (why === 'order') group.policy?.stopping(group.stored.terms.get(token)!);
    site.onTransition?.(group.stored.name, this.guard.host.name);
  }

  exec(self: OsProcess, [kind, word]: readonly string[]): void {
    const index = Number(word);
    if (kind === 'step') this.#runStep(self, index);
    else if (kind === 'undo') this.#runUndo(self, index);
    else this.#runCheck(self, index);
  }

  /**
   * Makes a step exit or a monitor fail. Returns a description, or undefined if none is running.
   */
  break(): string | undefined {
    const { random } = this.#site;
    const { steps, health } = this.#options.plan;
    const running = this.#steps.filter(({ alive, stuckUntilMs }) => alive && stuckUntilMs === 0);
    if (running.length === 0) return undefined;
    const checks = [health, ...steps.map(({ monitor }) => monitor)].flatMap((check) => check ?? []);
    if (checks.length > 0 && chance(random, 55)) {
      const { command, attempts } = pick(random, checks);
      const count = pick(random, [Math.max(attempts - 1, 1), attempts, attempts, 4 * attempts]);
      this.#badChecks.set(Number(command[1]), count);
      return `${command.join(' ')} fails ${count} times`;
    }
    const victim = pick(random, running);
    victim.after(0, () =>
      victim.exit(
        pick(random, [
          [0, null],
          [1, null],
          [null, 'SIGSEGV'],
        ] as const),
      ),
    );
    return `step ${this.#steps.indexOf(victim)} exits`;
  }

  /** Keeps the last step from being killed. Returns false if it is not running. */
  makeStuck(forMs: number): boolean {
    const last = this.#steps.at(-1);
    if (last?.alive !== true) return false;
    last.stuckUntilMs = this.#site.nowMs + forMs;
    this.isTimely = false;
    return true;
  }

  #runStep(self: OsProcess, index: number): void {
    const { random } = this.#site;
    const { plan, group } = this.#options;
    const { name, stays, lacksLogin = false, monitor } = plan.steps[index]!;
    const isProgram = index === plan.steps.length - 1;
    this.stepStarted(index);
    this.#steps[index] = self;
    if (lacksLogin !== (self.env['KVCTL_USER'] === undefined)) group.fail(`${name} has the wrong login`);
    if (plan.watchdog !== undefined && !self.host.watchdog.isArmed) group.fail(`${name} starts without the watchdog`);
    self.onReaped = ([code]) => {
      if (this.#steps[index] === self) this.stepReaped(index, code === 0);
    };
    this.#follow(self, index, isProgram);
    if (chance(random, 20)) {
      this.processesChanged(index, 1);
      // Only a reaper can keep track of a process that has its own session and no parent.
      const session = stays && chance(random, 50) ? {} : { session: self.session };
      this.#follow(self.host.createProcess({ env: self.env, parent: self.parent, ...session }), index, false);
    }
    if (monitor !== undefined && monitor.startMs! > 0 && this.#misbehaves(30))
      this.#badChecks.set(index, 1 + random.below(3));
    if (!stays) self.after(logUniform(random, 1, 200), () => self.exit([this.#misbehaves(4) ? 1 : 0, null]));
    if (isProgram) this.#useState(self);
    group.safety.check();
  }

  /** Reports a step's process to the checks, and decides how it reacts to SIGTERM. */
  #follow(self: OsProcess, index: number, writesState: boolean): void {
    const { random } = this.#site;
    self.onSignal = (signal) => this.stepSignaled(index, signal);
    self.onExit(() => this.processesChanged(index, -1));
    self.handlers.set('SIGTERM', () => {
      if (this.ignoresSigterm) return;
      const forMs = this.#misbehaves(15)
        ? around(random, this.#options.plan.stopTimeoutMs, 500)
        : logUniform(random, 1, 120);
      self.after(forMs, () => {
        if (writesState && chance(random, 70)) this.#writeState(self);
        self.exit([0, null]);
      });
    });
  }

  #useState(self: OsProcess): void {
    const { group, token, sharesStateFile, ownState } = this.#options;
    const state = self.host.files.get(self.env['STANDBY_STATE_FILE']!)?.bytes.toString();
    if (!this.#hasRun && !sharesStateFile()) group.safety.restored(token, state, ownState);
    if (state !== (group.stored.terms.get(token)?.state ?? state))
      this.#site.reached('a host keeps state that it could not save');
    if (state !== undefined) this.#site.reached('a state is restored');
    this.#hasRun = true;
    const writeLater = (): void =>
      self.after(logUniform(this.#site.random, 100, 4_000), () => {
        if (this.#site.hasFaults) this.#writeState(self);
        writeLater();
      });
    writeLater();
  }

  /** A program that runs outside of its term is fenced off from the file. */
  #writeState({ host, env }: OsProcess): void {
    const { group, token } = this.#options;
    if (group.stored.terms.get(token)?.endedMs !== undefined) return;
    this.written = `${token}.${++this.#writeCount}`;
    host.writeFile(env['STANDBY_STATE_FILE']!, Buffer.from(this.written));
  }

  #runUndo(self: OsProcess, index: number): void {
    const site = this.#site;
    const { random } = site;
    const { plan, group, onWatchdogAtRisk, onUndoDelay } = this.#options;
    const isSlow = this.#misbehaves(6);
    if (this.#misbehaves(10)) this.#busyUntilMs = site.nowMs + pick(random, [1, 1, 1_500, 3_500]);
    const fails = site.nowMs < this.#busyUntilMs;
    const forMs = isSlow ? around(random, plan.stopTimeoutMs, 2 * plan.stopTimeoutMs) : logUniform(random, 1, 100);
    if (this.hasFailedUndo) site.reached('a failed undo command is retried');
    if (!this.guard.alive) site.reached("the dead man's switch undoes a step");
    if (isSlow || fails) onUndoDelay(forMs + (fails ? 1_000 : 0));
    // The watchdog stays armed until the last undo command has succeeded, and only a guard pings it.
    if ((isSlow || fails) && !this.guard.alive && plan.watchdog !== undefined) onWatchdogAtRisk();
    this.undoStarted(index);
    self.onExit(([code]) => this.undoEnded(index, code));
    self.after(forMs, () => self.exit([fails ? 1 : 0, null]));
    site.onTransition?.(group.stored.name, self.host.name);
  }

  #runCheck(self: OsProcess, index: number): void {
    const { random } = this.#site;
    const { steps, health } = this.#options.plan;
    const { timeoutMs, attempts } = (steps[index]?.monitor ?? health)!;
    const observer = this.checkStarted(index);
    const badCount = this.#site.hasFaults ? (this.#badChecks.get(index) ?? 0) : 0;
    const isBad = badCount > 0 || (attempts > 1 && this.#misbehaves(10));
    const hangs = isBad && chance(random, 35);
    this.#badChecks.set(index, Math.max(badCount - 1, 0));
    self.onSignal = observer.killed;
    self.onReaped = ([code]) => observer.ended(code === 0);
    self.after(hangs ? around(random, timeoutMs, 2 * timeoutMs) : logUniform(random, 1, 30), () =>
      self.exit([isBad && !hangs ? 1 : 0, null]),
    );
  }

  #misbehaves(percent: number): boolean {
    return this.#site.hasFaults && chance(this.#site.random, percent);
  }
}
