/**
 * Starts the guard's commands, and registers their processes with the runner and the dead man's
 * switch, which stop them if the guard is killed.
 */
import type { DeadManSwitch } from './dead-man-switch.ts';
import { launchCommand } from './launch-command.ts';
import type { OperatingSystem } from './operating-system.ts';
import type { Argv, ChildEnd, FromGuard, LeaseLimits, Plan, Step } from './protocol.ts';
import { ReaperProcess } from './reaper-process.ts';
import type { Launched } from './running-command.ts';

interface Dependencies {
  readonly os: OperatingSystem;
  /** Path of the reaper's script. */
  readonly reaperProgram: string;
  readonly lastResort: DeadManSwitch;
  readonly report: (message: FromGuard) => void;
}

/** Environment variables that hold kvctl's credentials. */
const loginVariables = ['USER', 'PASSWORD', 'AUTH_JWT_TOKEN'].flatMap((name) => [`KVCTL_${name}`, `ETCDCTL_${name}`]);

/** How a shell reports a program that it cannot execute. */
const execFailures: Readonly<Record<string, { readonly text: string; readonly code: number }>> = {
  ENOENT: { text: 'not found', code: 127 },
  EACCES: { text: 'permission denied', code: 126 },
};

export class Launcher {
  readonly #world: Dependencies;
  /** Reapers that were started in advance, so that they do not delay a failover. */
  #spares: ReaperProcess[] = [];
  #steps: readonly Step[] = [];
  #startByMs = 0;

  constructor(world: Dependencies) {
    this.#world = world;
  }

  /** Starts or kills idle reapers until there are `count`. */
  keepSpares(count: number): void {
    this.#spares = this.#spares.filter(({ isUsable }) => isUsable);
    for (const spare of this.#spares.splice(count)) spare.close();
    while (this.#spares.length < count) this.#spares.push(this.#startReaper());
  }

  begin({ steps }: Plan, limits: LeaseLimits): void {
    this.#steps = steps;
    this.renewed(limits);
  }

  renewed({ stopAtMs }: LeaseLimits): void {
    this.#startByMs = stopAtMs;
  }

  launch(command: Argv, onEnd: (end: ChildEnd) => void): Launched {
    const { env } = this.#world.os.process;
    const step = this.#steps.find((one) => one.command === command);
    const environment =
      step?.lacksLogin === true
        ? { ...env, ...Object.fromEntries(loginVariables.map((name) => [name, undefined])) }
        : env;
    return step?.stays === true
      ? this.#launchLongRunning(command, environment, onEnd)
      : this.#launchShort(command, environment, onEnd);
  }

  #launchShort(command: Argv, environment: NodeJS.ProcessEnv, onEnd: (end: ChildEnd) => void): Launched {
    const { os } = this.#world;
    const launched = launchCommand(command, onEnd, { os, environment, register: (pid) => this.#addSession(pid) });
    const isAlive = (): boolean => {
      if (launched.isAlive()) return true;
      launched.whenStarted((pid) => this.#remove(pid));
      return false;
    };
    return { ...launched, isAlive };
  }

  #launchLongRunning(command: Argv, environment: NodeJS.ProcessEnv, onEnd: (end: ChildEnd) => void): Launched {
    const { lastResort, report } = this.#world;
    this.#spares = this.#spares.filter(({ isUsable }) => isUsable);
    const reaper = this.#spares.shift() ?? this.#startReaper();
    const registered: number[] = [];
    if (reaper.pid !== undefined) {
      registered.push(reaper.pid);
      lastResort.addReaper(reaper.pid);
      report({ kind: 'reaping', reaper: reaper.pid });
    }
    let mainPid: number | undefined;
    let onStart: ((pid: number) => void) | undefined;
    reaper.run(() => ({ command, environment, startByMs: this.#startByMs, isForeground: false, stopTimeoutMs: 0 }), {
      started: (pid) => {
        mainPid = pid;
        registered.push(pid);
        this.#addSession(pid);
        onStart?.(pid);
      },
      ended: (end) => onEnd(this.#asShellResult(command, end)),
    });
    return {
      whenStarted: (fn) => {
        if (mainPid === undefined) onStart = fn;
        else fn(mainPid);
      },
      signal: (name) => reaper.signal(name),
      isAlive: () => {
        if (reaper.isAlive()) return true;
        for (const pid of registered.splice(0)) this.#remove(pid);
        return false;
      },
    };
  }

  /** Gives a program that cannot be executed the same result as a step, which runs in a shell. */
  #asShellResult([program]: Argv, end: ChildEnd): ChildEnd {
    const failure = end.at === 'start' ? execFailures[end.reason] : undefined;
    if (failure === undefined) return end;
    this.#world.os.process.stderr.write(`${program}: ${failure.text}\n`);
    return { at: 'exit', code: failure.code };
  }

  #startReaper(): ReaperProcess {
    return new ReaperProcess(this.#world.os, this.#world.reaperProgram, { isForeground: false });
  }

  #addSession(session: number): void {
    this.#world.lastResort.add(session);
    this.#world.report({ kind: 'launched', session });
  }

  #remove(session: number): void {
    this.#world.lastResort.remove(session);
    this.#world.report({ kind: 'gone', session });
  }
}
