/**
 * JSON messages between a reaper and its owner, which is the guard or `kvctl lock`. Times are on
 * `hostClock`. A guard that keeps running through an upgrade starts the newer reaper, so these
 * messages must stay backward compatible.
 */
import type { Argv, ChildEnd, LeaseLimits } from './protocol.ts';

/**
 * The reaper's descriptors for the command's input, output and errors. They are not its own standard
 * streams, because Node.js changes the mode of those, which the command shares.
 */
export const commandStdio = [4, 5, 6] as const;

export interface ReaperTask {
  readonly command: Argv;
  readonly environment: NodeJS.ProcessEnv;
  /** The command is not started after this time. */
  readonly startByMs: number;
  /**
   * True if the command stays in the owner's session and process group, and may leave daemons behind
   * when it succeeds. Otherwise it gets its own session, and the owner stops what it leaves.
   */
  readonly isForeground: boolean;
  /** Time from SIGTERM to SIGKILL if the reaper stops the command. */
  readonly stopTimeoutMs: number;
}

export type ToReaper =
  | { readonly kind: 'run'; readonly task: ReaperTask }
  /** Has the reaper enforce these deadlines. */
  | { readonly kind: 'renewed'; readonly limits: Pick<LeaseLimits, 'stopAtMs' | 'killAtMs'> }
  /** Stops the command after a delay, or as soon as its main process exits. */
  | { readonly kind: 'stop'; readonly afterMs: number };

export type FromReaper =
  | { readonly kind: 'ready' }
  | { readonly kind: 'started'; readonly pid: number; readonly session: number | undefined }
  /** A deadline has passed, so the command is stopped or was not started. */
  | { readonly kind: 'overdue' }
  /** The main process has exited. If `isFinished`, no other process remains. */
  | { readonly kind: 'ended'; readonly end: ChildEnd; readonly isFinished: boolean }
  /** The command has succeeded, but its background processes are still running. */
  | { readonly kind: 'waiting' }
  /** A process has survived the reaper's SIGKILL. */
  | { readonly kind: 'unkillable' }
  /** The processes that outlived the main process have exited. */
  | { readonly kind: 'finished' };
