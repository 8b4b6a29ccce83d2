/** A host's `kvctl standby run`: the production runner and guard, with simulated commands. */
import type { Clock } from '@quorate/base';
import type { Client } from '@quorate/client';
import { type FromGuard, type Plan, runMember, type ToGuard } from '@quorate/standby/runner';
import { chance, logUniform } from '../../cluster/random.ts';
import { HookChecks } from './checks/hook-checks.ts';
import { MemberNode } from './member-node.ts';
import type { Host, OsProcess } from './os/host.ts';
import { NodeRuntime, type Service } from './os/node-runtime.ts';
import { Program } from './program.ts';
import type { Group, Site } from './site.ts';

const hookMsMax = 600;
/** Marks the processes of a service, as a control group does. */
const serviceVariable = 'SERVICE';

export class RunnerNode extends MemberNode {
  readonly plan: Plan;
  /** The guard of the current runner. */
  guard: OsProcess | undefined;
  /** The programs that may not have been cleaned up, oldest first. */
  #programs: Program[] = [];
  readonly #programsByToken = new Map<string | undefined, Program>();
  /** Total time by which slow and failing undo commands have delayed the latest term. */
  #undoDelayMs = 0;

  constructor(site: Site, group: Group, host: Host, plan: Plan) {
    super(site, group, host);
    this.plan = plan;
  }

  /** The program of the latest term, unless it has been cleaned up. */
  get program(): Program | undefined {
    return this.#programs.at(-1);
  }

  /** All processes of the service. */
  get processes(): OsProcess[] {
    return [...this.host.processes.values()].filter(({ env }) => env[serviceVariable] === this.name);
  }

  breakProgram(): string | undefined {
    const what = this.program?.break();
    return what && `on ${this.name}, ${what}`;
  }

  /** Notes that the guards are about to be paused. */
  delayGuards(): void {
    for (const program of this.#programs) program.isTimely = false;
  }

  override poweringOff(): void {
    super.poweringOff();
    for (const program of this.#programs) program.abandon();
  }

  override poll(): void {
    super.poll();
    for (const program of this.#programs) program.poll();
    this.#programs = this.#programs.filter(
      ({ isStopping, isCleanedUp, isOver, guard }) => !(isStopping && isCleanedUp && (isOver || !guard.alive)),
    );
  }

  protected get leaveMsMax(): number {
    return 2 * this.plan.steps.length * this.plan.stopTimeoutMs + 4 * hookMsMax + 1_000 + this.#undoDelayMs;
  }

  protected async run(self: OsProcess, db: Client, clock: Clock): Promise<void> {
    const { site, group, plan } = this;
    const { name } = group.stored;
    self.env[serviceVariable] = this.name;
    const hooks = new HookChecks(plan, (violation) => group.fail(`${this.host.name} ${violation}`));
    const { os } = new NodeRuntime(self, this.#serviceOf(self, hooks));
    const files = { stateFile: `/var/lib/${name}`, onChange: 'on-change', listenMetrics: '' };
    await runMember(
      db,
      { group: name, member: this.options, plan, once: false, ...files },
      {
        clock,
        os,
        env: { JOURNAL_STREAM: '1' },
        write: (text) => site.context.trace.add(`${this.name}: ${text.slice(text.indexOf(':') + 2, -1)}`),
        onInterrupt: (fn) => {
          self.handlers.set('SIGTERM', () => fn('SIGTERM'));
          return () => self.handlers.delete('SIGTERM');
        },
        findGuard: () => 'guard.js',
        // A host has one runner per group.
        claimName: () => Promise.resolve(true),
      },
    );
    hooks.exited();
  }

  /** Returns what this host wrote in its previous term, if that was also the slot's previous term. */
  #unsavedState(slot: number, token: number): string | undefined {
    const terms = [...this.group.stored.terms.values()].filter((term) => term.token < token);
    const previous = terms.findLast((term) => term.slot === slot || term.name === this.host.name);
    return previous?.slot === slot ? this.#programsByToken.get(String(previous.token))?.written : undefined;
  }

  #serviceOf(runner: OsProcess, hooks: HookChecks): Service {
    const { site, group, plan, app } = this;
    const programs = new Map<OsProcess, Program>();
    const runnerBlockedUntilMs = (): number =>
      runner.alive ? Math.max(app.pausedUntilMs, runner.pausedUntilMs) : Number.POSITIVE_INFINITY;
    const abort = (guard: OsProcess, cause: 'runner died' | 'guard died'): void => {
      const program = programs.get(guard);
      if (program?.isRunning === true)
        site.reached(cause === 'guard died' ? 'a guard dies while active' : 'a guard outlives its runner while active');
      program?.aborted(cause);
    };
    let token = 0;
    const promised = ({ endsAtMs }: { readonly endsAtMs: number }): void =>
      group.deadlines.promised(token, site.nowMs, (endsAtMs - this.host.clock.nowMs) / this.host.rate);
    return {
      spawned: (child, isGuard) => {
        if (!isGuard) return;
        this.guard = child;
        child.onExit(() => abort(child, 'guard died'));
        runner.onExit(() => abort(child, 'runner died'));
      },
      sentToGuard: (guard, message: ToGuard) => {
        if (message.kind === 'kill') programs.get(guard)?.aborted('kill requested');
        if (message.kind === 'renewed') promised(message.limits);
        if (message.kind !== 'run') return;
        const { STANDBY_TOKEN, STANDBY_SLOT, STANDBY_KEY: key = '' } = message.environment ?? {};
        token = Number(STANDBY_TOKEN);
        this.#undoDelayMs = 0;
        promised(message.limits);
        const isShared = this.#programs.some(({ isRunning }) => isRunning);
        const program = new Program({
          site,
          group,
          plan,
          token,
          guard,
          runnerBlockedUntilMs,
          sharesStateFile: () => isShared,
          onWatchdogAtRisk: () => this.disturb(0),
          onUndoDelay: (forMs) => {
            this.#undoDelayMs += forMs;
          },
          ownState: this.#unsavedState(Number(STANDBY_SLOT), token),
        });
        if (!guard.alive) program.aborted('guard died');
        programs.set(guard, program);
        this.#programs.push(program);
        this.#programsByToken.set(STANDBY_TOKEN, program);
        hooks.programStarted(token);
        group.safety.started(this.host.name, { slot: Number(STANDBY_SLOT), token, key }, program);
      },
      sentByGuard: (guard, message: FromGuard) => programs.get(guard)?.guardSent(message),
      exec: (self, command) => {
        if (command.includes('on-change')) {
          hooks.hookStarted(self.env);
          self.onExit(() => hooks.hookEnded());
          self.after(logUniform(site.random, 1, hookMsMax), () => self.exit([chance(site.random, 10) ? 1 : 0, null]));
        } else if (self.env['STANDBY_TOKEN'] === undefined) {
          self.onExit(() => hooks.leftoverUndone(Number(command[1])));
          self.after(logUniform(site.random, 1, 150), () => self.exit([0, null]));
        } else this.#programsByToken.get(self.env['STANDBY_TOKEN'])!.exec(self, command);
      },
    };
  }
}
