/**
 * What the runner and its guard tell each other, in JSON over the channel that Node.js opens
 * between parent and child. All times are milliseconds of the machine's monotonic clock, which is
 * the same for every process: see `machineClock`.
 *
 * A runner that goes on during an upgrade starts the guard of the later version: keep what is here.
 */

/** How a program ended; `reason` is the code of node's error. */
export type ChildEnd =
  | { readonly at: 'exit'; readonly code: number }
  | { readonly at: 'signal'; readonly signal: string }
  | { readonly at: 'start'; readonly reason: string };

/** The program's name and its arguments. */
export type Words = readonly [string, ...string[]];

/** One thing to start when the member becomes active. */
export interface Step {
  readonly name: string;
  readonly command: Words;
  /**
   * It is a service: the next step begins at once, and its end is the end of all. Otherwise it must
   * end with code 0 before the next one begins.
   */
  readonly stays: boolean;
  /** Run after the step was stopped. */
  readonly undo?: Words;
  /**
   * The undo command does no harm where there is nothing to undo: it also runs when the runner
   * starts, for what an earlier one left behind that was killed with its guard.
   */
  readonly undoesLeftovers?: boolean;
  /** It does not get the login that kvctl has to the store. */
  readonly lacksLogin?: boolean;
  /** Says whether the step is well: the next one begins after its first success. */
  readonly monitor?: HealthCheck;
  /**
   * How often the step is started again here when it failed, with those behind it, before the run
   * ends. What lies back ten minutes does not count any more.
   */
  readonly restarts?: number;
}

/** A command that says whether the program, or a step, is well. */
export interface HealthCheck {
  readonly command: Words;
  readonly intervalMs: number;
  /** Taken for a failure when it takes longer. */
  readonly timeoutMs: number;
  /** So many failures in a row are one of the program. */
  readonly attempts: number;
  /** Failures do not count until the first success, or for so long. */
  readonly startMs?: number;
}

/** A device that resets the machine unless it is written to. */
export interface WatchdogPlan {
  readonly device: string;
  /** After the last write. */
  readonly timeoutMs: number;
}

/** Everything there is to do while the member is active. */
export interface Plan {
  readonly steps: readonly Step[];
  readonly health?: HealthCheck;
  readonly watchdog?: WatchdogPlan;
  /** From SIGTERM to SIGKILL, for each step. */
  readonly stopTimeoutMs: number;
}

/** What the last renewal of the lease allows. */
export interface LeaseLimits {
  /** When to begin to stop, unless a later renewal is heard of before. */
  readonly stopAtMs: number;
  /** When to kill what is left then. */
  readonly killAtMs: number;
  /** When another member may be active. */
  readonly endsAtMs: number;
}

export type ToGuard =
  | {
      readonly kind: 'run';
      readonly plan: Plan;
      readonly limits: LeaseLimits;
      /** For the program, beside what the guard has. */
      readonly environment?: Readonly<Record<string, string>>;
    }
  | { readonly kind: 'renewed'; readonly limits: LeaseLimits }
  /** In good order. */
  | { readonly kind: 'stop'; readonly why: 'order' | 'lease' }
  /** Everything, now. */
  | { readonly kind: 'kill' };

/** Why everything is stopped. */
export type StopReason =
  /** The runner asked for it. */
  | { readonly why: 'order' }
  /** No renewal of the lease was heard of in time. */
  | { readonly why: 'lease' }
  /** The runner is gone. */
  | { readonly why: 'orphan' }
  /** A step failed, or one that should have stayed ended. */
  | { readonly why: 'ended'; readonly step: string; readonly end: ChildEnd }
  /** `step`: whose monitor says so; the health command where it is left out. */
  | { readonly why: 'unhealthy'; readonly detail: string; readonly step?: string }
  /** The guard itself was killed, and everything with it. */
  | { readonly why: 'guard' };

/** `isLogged`: the guard has told the operator by itself. */
export type FromGuard = GuardEvent & { readonly isLogged?: boolean };

type GuardEvent =
  /** It listens. Should it be killed, its undo commands run in the session `lastResort`. */
  | { readonly kind: 'ready'; readonly lastResort?: number }
  /** These limits are kept. */
  | { readonly kind: 'heard'; readonly limits: LeaseLimits }
  /** A command is about to begin in this session. */
  | { readonly kind: 'launched'; readonly session: number }
  /** The session has no processes left, so its ID may be reused. */
  | { readonly kind: 'gone'; readonly session: number }
  /** The watchdog is armed. SIGUSR1 to the process `holder` disarms it. */
  | { readonly kind: 'armed'; readonly holder: number }
  | { readonly kind: 'started'; readonly step: string; readonly pid: number }
  /** A step has been running for a while, and the next one waits for its end, or its monitor. */
  | { readonly kind: 'waiting'; readonly step: string; readonly isMonitored?: boolean }
  /** A step failed and is started again here; `left`: how often that can still be done. */
  | { readonly kind: 'restarting'; readonly step: string; readonly reason: StopReason; readonly left: number }
  /** Every step has ended well or stays. */
  | { readonly kind: 'running' }
  | { readonly kind: 'stopping'; readonly reason: StopReason }
  /** SIGTERM was not enough. */
  | { readonly kind: 'killed'; readonly step: string }
  | { readonly kind: 'undone'; readonly step: string; readonly end: ChildEnd }
  /** Nothing runs any more; the last message. */
  | { readonly kind: 'stopped'; readonly reason: StopReason };
