/** The options of `simulate`, and their validation. */
import { inspect } from 'node:util';
import type { Client } from '@quorate/client';
import { type OptionTable, parseOptions } from '@quorate/client/internal';
import type { Quorate } from '@quorate/quorate/internal';

/** A kind of fault. Those that start with `process` or `connection` hit spawned processes. */
export type FaultKind =
  | 'process-crash'
  | 'process-pause'
  | 'process-partition'
  | 'connection-reset'
  | 'member-crash'
  | 'member-pause'
  | 'member-partition'
  | 'slow-disk'
  | 'leader-transfer'
  | 'compaction';

/** What code in a simulated process works with. `Embedded` is the type of the option `embedded`. */
export interface ProcessContext<Embedded extends boolean = false> {
  /**
   * This process's client, connected to all members, or with `embedded`, what `open()` returned in
   * a spawned process. Do not share it with other processes.
   */
  readonly db: Embedded extends true ? Quorate : Client;
  /** Adds a line to the timeline of a failure. */
  log(text: string): void;
}

/**
 * Injects faults at moments that you choose. `name` is a spawned process, a member (`m1`, `m2`, …),
 * or `leader` for the current leader. Faults that are still active end when `run` returns, except
 * that a process that you pause stays paused for the whole duration. A process that crashes or
 * pauses itself continues until it awaits a timer or a call.
 *
 * To stop a process immediately after it crashes itself, add `await new Promise(() => {})`.
 *
 * A fault for `leader` waits for an election to end. A fault is skipped with a warning if `run`
 * returns first, or if it pauses or resets a process that is down.
 */
export interface Faults {
  /** Kills a process or a member, and restarts it after `durationMs`. */
  crash(name: string, durationMs: number): void;
  /** Stalls a process or a member for `durationMs`. */
  pause(name: string, durationMs: number): void;
  /** Cuts a process off from all members, or a member from the other members, for `durationMs`. */
  partition(name: string, durationMs: number): void;
  /** Resets the connections of a process to members and services. */
  resetConnections(name: string): void;
  /** Sets the wall clock of a process `offsetMs` ahead of the true time, or behind if negative. */
  skewClock(name: string, offsetMs: number): void;
}

/** The methods of a service and of its nested objects as callers see them: all are asynchronous. */
export type Service<Methods> = {
  readonly [Name in keyof Methods as Methods[Name] extends readonly unknown[] | Date | { [Symbol.toStringTag]: string }
    ? never
    : Methods[Name] extends object
      ? Name
      : never]: Methods[Name] extends (...args: infer Args) => infer Result
    ? (...args: Args) => Promise<Awaited<Result>>
    : Service<Methods[Name]>;
};

/** The argument of `setup`, `run` and `check`, whose own process has no faults. */
export interface RunContext<Embedded extends boolean = false> extends ProcessContext {
  /** The seed of this run. */
  readonly seed: number;
  /**
   * Runs `main` in a new process, and again from the start after each crash. The process exits when
   * `main` returns, and the promise resolves with its result. An error that it throws fails the
   * simulation.
   *
   * The process does not inherit the `AsyncLocalStorage` context of `run`.
   */
  spawn<Result>(name: string, main: (context: ProcessContext<Embedded>) => Result | Promise<Result>): Promise<Result>;
  /**
   * Runs `methods` in a process that has no faults, to model an external system. Any process can
   * call them through the returned object. A call takes effect even if its caller crashes, and
   * rejects with the code `ECONNRESET` if the caller's connections are reset.
   *
   * Methods can be nested, as in `stripe.charges.create`. Requests and responses take 1 to 10 ms
   * each, in any order, and data is not copied. Partitions do not affect services.
   *
   * A callback argument, also inside a plain object or array, runs in the process that passed it:
   * it waits during a pause, and rejects with `ECONNRESET` after a crash. It has the async context
   * of the latest call that passed it.
   *
   * Any other fake stops with its caller. If a seed fails only for that reason, and the processes
   * share promises, `simulate` lets the stopped process continue without its calls, and warns. A
   * pause cannot hold a process that awaits a promise of another process.
   */
  service<Methods extends object>(name: string, methods: Methods): Service<Methods>;
  /** Injects scripted faults. Set the option `faults` to `[]` to turn off the random ones. */
  readonly faults: Faults;
}

/** Options of {@link simulate}. The functions run once per seed, and more often after a failure. */
export interface SimulateOptions<Result = unknown, Embedded extends boolean = false> {
  /**
   * Gives each spawned process an [embedded member](../simulation-testing.md#embedded-members), which
   * crashes with it and can lose its unsynced writes. Default: false.
   *
   * A member that no process embeds runs on its own, and the `db` of `setup`, `run` and `check` is
   * a client of the cluster. The member is killed and restarted when a process takes it over or
   * exits, even with `faults: []`.
   *
   * Crashes and pauses of a member also hit its process, so `check` waits for the end of a scripted
   * pause. Partitions do not affect a standalone member, and connection resets affect only the
   * calls of services.
   *
   * Processes crash right after they send a request, and at the crash points inside the WAL, Raft,
   * the apply loop and the store. They pause after a read and just before a write.
   *
   * After a random partition, a replica may catch up from a snapshot, so that its watchers miss
   * events. After a scripted one, it catches up from the log, so use clients to script a
   * `CompactedError`.
   *
   * To script a crash that can lose unsynced writes, pass the name of the process to
   * `faults.crash`. With the name of a member, unsynced writes survive.
   */
  readonly embedded?: Embedded | undefined;
  /** Number of members, from 1 to 9. Default: 3, or 1 with `embedded`. */
  readonly members?: number | undefined;
  /** Number of seeds to run. Default: 50, or 1 if `seed` is set. */
  readonly seeds?: number | undefined;
  /** The first seed. Default: 1. Seed 0 has no faults. */
  readonly seed?: number | undefined;
  /** The kinds of faults from which each seed draws. Default: all. */
  readonly faults?: readonly FaultKind[] | undefined;
  /**
   * Maximum duration of a fault of a process, in milliseconds. It should exceed the TTLs of your
   * locks and sessions. Default: 30,000.
   */
  readonly longestFaultMs?: number | undefined;
  /**
   * Maximum difference between the wall clocks of two spawned processes, in milliseconds. Each
   * clock can jump forward or backward within this bound. Default: 0.
   */
  readonly clockSkewMs?: number | undefined;
  /**
   * Virtual time after which a seed fails as stuck, in milliseconds. Each random process pause that
   * the seed plans adds `longestFaultMs`. Default: 600,000.
   */
  readonly timeLimitMs?: number | undefined;
  /**
   * Stops the simulation after the current seed. It rejects with the signal's reason, or with the
   * failure that it was shrinking.
   */
  readonly signal?: AbortSignal | undefined;
  /** Prepares data before the faults start. */
  readonly setup?: ((context: RunContext<Embedded>) => unknown) | undefined;
  /** Runs while faults are injected. Its result is passed to `check`. */
  readonly run: (context: RunContext<Embedded>) => Result | Promise<Result>;
  /** Runs after the faults have ended and the cluster has recovered. Throws to fail the seed. */
  readonly check?: ((context: RunContext<Embedded>, result: Result) => unknown) | undefined;
}

type AnyOptions = SimulateOptions<unknown, boolean>;

/** Valid options with their defaults. */
export type Settings = { readonly [Name in keyof AnyOptions]-?: Exclude<AnyOptions[Name], undefined> };

const optionNames: OptionTable<AnyOptions> = {
  embedded: true,
  members: true,
  seeds: true,
  seed: true,
  faults: true,
  longestFaultMs: true,
  clockSkewMs: true,
  timeLimitMs: true,
  signal: true,
  setup: true,
  run: true,
  check: true,
};

/** Throws TypeError or RangeError for an invalid option. */
export function settingsOf(given: AnyOptions, faultKinds: readonly FaultKind[]): Settings {
  const options = parseOptions('simulate', given, optionNames);
  const ignore = (): void => {};
  const { embedded = false, members = embedded ? 1 : 3 } = options;
  const { seed = 1, seeds = options.seed === undefined ? 50 : 1, faults = faultKinds } = options;
  const { longestFaultMs = 30_000, timeLimitMs = 600_000, setup = ignore, run, check = ignore } = options;
  const { clockSkewMs = 0, signal = new AbortController().signal } = options;
  if (typeof embedded !== 'boolean') throw new TypeError(`embedded must be true or false, not ${inspect(embedded)}`);
  checkInteger('members', members, 1, 9);
  checkInteger('seeds', seeds, 1, 1e9);
  checkInteger('seed', seed, 0, 1e15);
  checkInteger('longestFaultMs', longestFaultMs, 1, 1e9);
  checkInteger('clockSkewMs', clockSkewMs, 0, 1e12);
  checkInteger('timeLimitMs', timeLimitMs, 1, 1e12);
  if (typeof signal.throwIfAborted !== 'function') {
    throw new TypeError(`signal must be an AbortSignal, not ${inspect(signal)}`);
  }
  for (const [name, value] of Object.entries({ setup, run, check })) {
    if (typeof value !== 'function') throw new TypeError(`${name} must be a function, not ${inspect(value)}`);
  }
  if (!Array.isArray(faults) || [...faults].some((kind) => !faultKinds.includes(kind))) {
    throw new TypeError(`faults must be a list of ${faultKinds.join(', ')}; got ${inspect(faults)}`);
  }
  return {
    embedded,
    members,
    seeds,
    seed,
    faults: [...faults],
    longestFaultMs,
    clockSkewMs,
    timeLimitMs,
    signal,
    setup,
    run,
    check,
  };
}

export function checkInteger(name: string, value: number, min: number, max: number): void {
  if (Number.isInteger(value) && value >= min && value <= max) return;
  const Type = typeof value === 'number' ? RangeError : TypeError;
  throw new Type(`${name} must be an integer from ${min} to ${max}, not ${inspect(value)}`);
}
