/** A simulated Linux host: its clock, processes, signals, files and watchdog device. */
import type { Clock, Random } from '@quorate/base';
import { HostClock } from '../../../cluster/host-clock.ts';
import { SimProcess } from '../../../cluster/process.ts';
import type { Scheduler } from '../../../scheduler.ts';
import { WatchdogDevice } from './watchdog-device.ts';

export type Environment = Record<string, string | undefined>;

/** The arguments of a child process's `exit` event. */
export type Exit = readonly [code: number | null, signal: string | null];

export interface ProcessOptions {
  readonly env: Environment;
  /** The session to join, in a process group of its own. By default, it starts a new session. */
  readonly session?: number;
  /** Set only below a reaper, because no other parent is looked up. */
  readonly parent?: number | undefined;
  /** The process of a simulated application, if it is one. */
  readonly sim?: SimProcess;
}

/** Higher than any process ID on Linux, so that a simulated ID never names a real process. */
const firstPid = 2 ** 23;

export class Host {
  readonly name: string;
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly clock: HostClock;
  /** Local milliseconds per virtual millisecond. */
  readonly rate: number;
  readonly processes: Map<number, OsProcess> = new Map();
  readonly files: Map<string, { readonly bytes: Buffer; readonly version: number }> = new Map();
  readonly watchdog: WatchdogDevice;
  /** The end of the latest pause of the whole host. */
  pausedUntilMs = 0;
  #lastPid = firstPid;
  #writeCount = 0;

  constructor(name: string, scheduler: Scheduler, random: Random, rate: number) {
    this.name = name;
    this.scheduler = scheduler;
    this.random = random;
    this.rate = rate;
    this.clock = new HostClock(scheduler);
    this.clock.setRate(rate);
    this.watchdog = new WatchdogDevice(scheduler);
  }

  createProcess(options: ProcessOptions): OsProcess {
    const created = new OsProcess(this, ++this.#lastPid, options);
    this.processes.set(created.pid, created);
    if (this.pausedUntilMs > this.scheduler.nowMs) created.pause(this.pausedUntilMs - this.scheduler.nowMs);
    return created;
  }

  /** Signals a process, or a process group if `pid` is negative. Returns false if there is none. */
  kill(pid: number, signal: string): boolean {
    const target = this.processes.get(Math.abs(pid));
    target?.signal(signal);
    return target !== undefined;
  }

  childrenOf(pid: number): OsProcess[] {
    return [...this.processes.values()].filter(({ parent }) => parent === pid);
  }

  writeFile(path: string, bytes: Buffer): void {
    this.files.set(path, { bytes, version: ++this.#writeCount });
  }

  /** Pauses all processes and the watchdog, like a paused VM. The clock keeps running. */
  pause(durationMs: number): void {
    this.pausedUntilMs = Math.max(this.pausedUntilMs, this.scheduler.nowMs + durationMs);
    this.watchdog.pause(durationMs);
    for (const one of this.processes.values()) one.pause(durationMs);
  }

  /** Ends all processes immediately. Files survive. */
  powerOff(): void {
    for (const one of [...this.processes.values()]) one.exit([null, 'SIGKILL']);
    this.watchdog.disarm();
  }
}

export class OsProcess {
  readonly host: Host;
  readonly pid: number;
  readonly session: number;
  readonly parent: number | undefined;
  readonly env: Environment;
  readonly sim: SimProcess;
  readonly clock: Clock;
  /** Signal handlers. Any other signal but SIGCONT terminates the process. */
  readonly handlers: Map<string, () => void> = new Map();
  /** The end of the latest pause. */
  pausedUntilMs = 0;
  /** Until this time, the process is in uninterruptible I/O, and does not die from a signal. */
  stuckUntilMs = 0;
  onSignal: ((signal: string) => void) | undefined;
  /** Observes the moment at which the parent learns of the exit. */
  onReaped: ((exit: Exit) => void) | undefined;
  #exit: Exit = [null, 'SIGKILL'];

  constructor(
    host: Host,
    pid: number,
    { env, parent, session = pid, sim = new SimProcess(host.scheduler) }: ProcessOptions,
  ) {
    this.host = host;
    this.pid = pid;
    this.session = session;
    this.parent = parent;
    this.env = env;
    this.sim = sim;
    this.clock = host.clock.forProcess(sim.guard);
    sim.onDeath(() => host.processes.delete(pid));
  }

  get alive(): boolean {
    return this.sim.alive;
  }

  after(delayMs: number, fn: () => void): void {
    this.sim.after(delayMs, fn);
  }

  onExit(fn: (exit: Exit) => void): void {
    this.sim.onDeath(() => fn(this.#exit));
  }

  exit(exit: Exit): void {
    if (!this.alive) return;
    this.#exit = exit;
    this.sim.kill();
  }

  pause(durationMs: number): void {
    this.sim.pause(durationMs);
    this.pausedUntilMs = Math.max(this.pausedUntilMs, this.host.scheduler.nowMs + durationMs);
  }

  signal(signal: string): void {
    if (!this.alive || signal === 'SIGCONT') return;
    this.onSignal?.(signal);
    const { scheduler } = this.host;
    const handler = this.handlers.get(signal);
    const stuckMs = this.stuckUntilMs - scheduler.nowMs;
    if (stuckMs > 0) scheduler.after(stuckMs, () => this.exit([null, signal]));
    else if (handler === undefined) this.exit([null, signal]);
    else this.after(0, handler);
  }
}
