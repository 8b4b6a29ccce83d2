/**
 * A simulated application: a host whose process runs async code with a real `Client`. It can crash,
 * pause and lose its links to the members. Each restart gets a new process and a new client.
 */
import type { Clock, Random } from '@quorate/base';
import { Client, type ClientOptions } from '@quorate/client';
import { HostClock } from '../cluster/host-clock.ts';
import { SimProcess } from '../cluster/process.ts';
import { logUniform } from '../cluster/random.ts';
import type { Scheduler } from '../scheduler.ts';
import type { ClientPort } from './client-port.ts';
import { type MessageFaults, noMessageFaults, strikes } from './message-faults.ts';
import { type Link, type SimConnection, simChannel } from './sim-connection.ts';

/** What the code of one process works with. */
export interface AppContext {
  readonly db: Client;
  /** The process's clock, whose timers die with it and fire late while it is paused. */
  readonly clock: Clock;
  readonly process: SimProcess;
  /** The application's name and the number of this process, such as `worker#2`. */
  readonly id: string;
  /** Creates another client in this process. */
  connect(options?: Partial<ClientOptions>): Client;
}

export interface AppOptions {
  readonly name: string;
  /** Exempts the application from planned faults. */
  readonly isReliable?: boolean;
  /** Wraps every callback into the process, for example to set its async context. */
  readonly enter?: (run: () => void, process: SimProcess, clock: Clock) => void;
  /** Wraps the callback of each timer when that is set. */
  readonly bind?: (run: () => void) => () => void;
  /** Called with a line for the timeline when a pause or a partition ends. */
  readonly log?: (text: string) => void;
  /** Runs at every start. A rejection fails the simulation. */
  readonly main: (context: AppContext) => Promise<void>;
}

/** The cluster as an application sees it. */
export interface AppNetwork {
  readonly scheduler: Scheduler;
  readonly random: Random;
  endpoints(): string[];
  /** Returns the name of the member that a new connection from the application `client` to `host` reaches. */
  route(host: string, client: string): string;
  portOf(member: string): ClientPort | 'starting' | undefined;
  delayMs(): number;
}

/** Which messages a partition blocks. */
export type Direction = 'both' | 'requests' | 'responses';

interface Cut {
  /** Names of the unreachable members, or undefined for all. */
  readonly members: readonly string[] | undefined;
  readonly direction: Direction;
  readonly untilMs: number;
}

const keepalive = { intervalMs: 10_000, timeoutMs: 6_000 };
/** Longest outage after a reset. */
const outageMsMax = 2_500;

export class SimApp {
  readonly name: string;
  /** The host's clock, whose wall time survives a crash. */
  readonly hostClock: HostClock;
  /** The end of the latest pause, or 0 if there was none. */
  pausedUntilMs = 0;
  /** Number of crash faults that keep it down. */
  crashCount = 0;
  messageFaults: MessageFaults = noMessageFaults;
  /** Called with each of its requests, decoded, when it reaches a member. */
  onRequest: ((path: string, request: unknown) => void) | undefined;
  /** Called when all of its connections are reset. */
  onReset: (() => void) | undefined;
  readonly #options: AppOptions;
  readonly #network: AppNetwork;
  readonly #connections = new Set<SimConnection>();
  #process: SimProcess | undefined;
  #startCount = 0;
  #isDone = false;
  /** Number of requests that must still reach a member before the connections are reset. */
  #requestsUntilReset = 0;
  #cuts: Cut[] = [];
  #flaky: { readonly perMille: number; readonly untilMs: number }[] = [];

  constructor(network: AppNetwork, options: AppOptions) {
    this.name = options.name;
    this.hostClock = new HostClock(network.scheduler);
    this.#options = options;
    this.#network = network;
  }

  /** The current or last process. */
  get process(): SimProcess | undefined {
    return this.#process;
  }

  get alive(): boolean {
    return this.#process?.alive === true;
  }

  /** Whether planned faults may hit the application. */
  get isTarget(): boolean {
    return this.#options.isReliable !== true && !this.#isDone;
  }

  /** Whether `main` has returned. Its process lives on, but is not restarted after a crash. */
  get isDone(): boolean {
    return this.#isDone;
  }

  /** Starts a new process, unless one is running or `main` has returned. */
  start(): void {
    if (this.alive || this.#isDone) return;
    const { scheduler } = this.#network;
    const { enter, bind, main } = this.#options;
    const simProcess: SimProcess = new SimProcess(
      scheduler,
      undefined,
      enter && ((run) => enter(run, simProcess, clock)),
    );
    this.#process = simProcess;
    const id = `${this.name}#${++this.#startCount}`;
    const guard: SimProcess['guard'] = bind ? (run) => simProcess.guard(bind(run)) : simProcess.guard;
    const clock: Clock = nodeLikeClock(scheduler, { guard }, this.hostClock);
    const dial = (host: string): Link => this.link(this.#network.route(host, this.name), simProcess, clock);
    const connect = (options?: Partial<ClientOptions>): Client =>
      new Client({
        endpoints: this.#network.endpoints(),
        clock,
        transport: (endpoint) => simChannel(endpoint, clock, () => dial(endpoint.host), keepalive),
        ...options,
      });
    let db: Client | undefined;
    const context: AppContext = {
      // An application with an embedded member needs no client.
      get db() {
        db ??= connect();
        return db;
      },
      clock,
      process: simProcess,
      id,
      connect,
    };
    simProcess.after(0, () => {
      main(context).then(
        () => {
          this.#isDone ||= simProcess.alive;
        },
        (error: unknown) => {
          if (simProcess.alive) scheduler.fail(error);
        },
      );
    });
  }

  /** Kills the process, like SIGKILL. */
  crash(): void {
    if (this.alive) this.#process!.kill();
  }

  /** Pauses the process, like SIGSTOP or a long garbage collection. */
  pause(durationMs: number): void {
    const simProcess = this.#process;
    const untilMs = this.#network.scheduler.nowMs + durationMs;
    simProcess?.pause(durationMs);
    this.pausedUntilMs = Math.max(this.pausedUntilMs, untilMs);
    this.#logAfter(durationMs, 'resumes', () => simProcess?.alive === true && this.pausedUntilMs === untilMs);
  }

  /** Ends a pause at `untilMs` at the latest, which must not be in the past. */
  shortenPause(untilMs: number): void {
    if (this.pausedUntilMs <= untilMs) return;
    this.pausedUntilMs = untilMs;
    this.pause(untilMs - this.#network.scheduler.nowMs);
    this.#process?.shortenPause(untilMs);
  }

  /** Blocks the traffic to and from the named members, or all of them. */
  cut(durationMs: number, members?: readonly string[], direction: Direction = 'both'): void {
    const { nowMs } = this.#network.scheduler;
    this.#cuts = this.#cuts.filter(({ untilMs }) => untilMs > nowMs);
    const cut = { members, direction, untilMs: nowMs + durationMs };
    this.#cuts.push(cut);
    const isLast = (): boolean => this.#cuts.includes(cut) && this.#cuts.every(({ untilMs }) => untilMs <= cut.untilMs);
    this.#logAfter(durationMs, 'is no longer partitioned', isLast);
  }

  /** Whether it is still connected to a process that has died, as when that host lost power. */
  get awaitsReset(): boolean {
    return [...this.#connections].some(({ server }) => server?.alive === false);
  }

  /** Resets all connections, which breaks streams and loses requests and responses in flight. */
  resetConnections(): void {
    for (const connection of [...this.#connections]) connection.reset();
    this.onReset?.();
  }

  /** Resets all connections when the `nth` request from now, of any method, reaches a member. */
  resetAtRequest(nth: number): void {
    this.#requestsUntilReset = nth;
  }

  /** For `durationMs`, resets a connection at this share of its requests and responses. */
  makeFlaky(perMille: number, durationMs: number): void {
    this.#flaky.push({ perMille, untilMs: this.#network.scheduler.nowMs + durationMs });
  }

  /** Ends the network faults and restarts a crashed process. A pause runs its course. */
  heal(): void {
    this.#cuts = [];
    this.#flaky = [];
    this.#requestsUntilReset = 0;
    this.messageFaults = noMessageFaults;
    this.start();
  }

  #logAfter(delayMs: number, text: string, isTrue: () => boolean): void {
    const { log } = this.#options;
    if (log !== undefined) this.#network.scheduler.after(delayMs, () => isTrue() && log(`${this.name} ${text}`));
  }

  /** Returns the link from one of its processes to `member`, which carries all of its faults. */
  protected link(member: string, simProcess: SimProcess, clock: Clock): Link {
    const { scheduler, random, delayMs } = this.#network;
    return {
      scheduler,
      random,
      peer: `${this.name}:1`,
      process: simProcess,
      clock,
      up: { scheduler, delayMs, isCut: () => this.#isCut(member, 'requests') },
      down: { scheduler, delayMs, isCut: () => this.#isCut(member, 'responses') },
      connections: this.#connections,
      port: () => this.#network.portOf(member),
      isFlaky: () =>
        this.#flaky.some(({ perMille, untilMs }) => scheduler.nowMs < untilMs && random.below(1000) < perMille),
      faults: () => this.messageFaults,
      onReset: () => {
        if (strikes(random, 10 * this.messageFaults.outagePercent)) this.cut(logUniform(random, 30, outageMsMax));
      },
      onRequest: (path, request) => {
        this.onRequest?.(path, request);
        if (--this.#requestsUntilReset === 0) scheduler.after(0, () => this.resetConnections());
      },
    };
  }

  #isCut(member: string, blocked: Direction): boolean {
    return this.#cuts.some(
      ({ members, direction, untilMs }) =>
        untilMs > this.#network.scheduler.nowMs &&
        (direction === 'both' || direction === blocked) &&
        (members?.includes(member) ?? true),
    );
  }
}

/** As in Node.js, time counts from the start of the process, and timers take whole milliseconds. */
export function nodeLikeClock(
  scheduler: Scheduler,
  simProcess: Pick<SimProcess, 'guard'>,
  host: HostClock = new HostClock(scheduler),
): Clock {
  const clock = host.forProcess(simProcess.guard);
  const startedMs = scheduler.nowMs;
  return {
    ...clock,
    nowMs: () => scheduler.nowMs - startedMs,
    after: (delayMs, run) => clock.after(Math.max(1, Math.ceil(delayMs)), run),
  };
}
