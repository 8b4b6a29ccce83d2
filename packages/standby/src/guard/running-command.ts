/**
 * Tracks a running command. Stops it with SIGTERM and then SIGKILL, and waits for every process
 * that it started.
 */
import type { Clock, Timer } from '@quorate/base';
import type { Processes } from './process-tree.ts';
import type { Argv, ChildEnd } from './protocol.ts';

/** The processes of a command. */
export interface Launched extends Processes {
  /** Calls `fn` once the main process exists, which may be immediately, or never if it cannot be started. */
  whenStarted(fn: (pid: number) => void): void;
}

/** Starts a command. Calls `onEnd` asynchronously when its main process exits. */
export type Launch = (command: Argv, onEnd: (end: ChildEnd) => void) => Launched;

/** Interval between checks for remaining processes after the main process has exited. */
const pollIntervalMs = 50;
/** Time after which SIGKILL counts as failed. A process with much memory takes seconds to exit. */
const killTimeoutMs = 5_000;

export class RunningCommand {
  /** Resolves when the main process has exited. */
  readonly ended: Promise<void>;
  /** Resolves when all processes have exited. */
  readonly gone: Promise<void>;
  readonly #clock: Pick<Clock, 'after'>;
  readonly #launched: Launched;
  #markGone: () => void = () => {};
  #nextPoll: Timer | undefined;
  #killTimer: Timer | undefined;
  #onKillFailed: () => void = () => {};
  #state: 'runs' | 'ended' | 'gone' = 'runs';
  #order: 'none' | 'stop' | 'kill' = 'none';

  constructor(
    command: Argv,
    { clock, launch }: { readonly clock: Pick<Clock, 'after'>; readonly launch: Launch },
    onEnd: (end: ChildEnd) => void,
  ) {
    this.#clock = clock;
    this.gone = new Promise((resolve) => {
      this.#markGone = resolve;
    });
    let markEnded = (): void => {};
    this.ended = new Promise((resolve) => {
      markEnded = resolve;
    });
    this.#launched = launch(command, (end) => {
      this.#state = 'ended';
      // Checks immediately, because the session ID may be reused later.
      this.#poll();
      markEnded();
      onEnd(end);
    });
  }

  whenStarted(fn: (pid: number) => void): void {
    this.#launched.whenStarted(fn);
  }

  /** Calls `fn` once if a process survives SIGKILL, as another user's does. The wait for it continues. */
  whenKillFails(fn: () => void): void {
    this.#onKillFailed = fn;
  }

  /** Sends SIGTERM, then SIGKILL after `graceMs`. Resolves to true if SIGKILL was needed. */
  async stop(graceMs: number): Promise<boolean> {
    if (this.#state === 'gone') return false;
    if (this.#order === 'none') {
      this.#order = 'stop';
      this.#launched.signal('SIGTERM');
    }
    const timer = this.#clock.after(graceMs, () => this.kill());
    this.#poll();
    await this.gone;
    timer.cancel();
    return this.#order === 'kill';
  }

  /** Sends SIGKILL to all processes. */
  kill(): void {
    if (this.#state === 'gone') return;
    this.#order = 'kill';
    this.#killTimer ??= this.#clock.after(killTimeoutMs, () => this.#onKillFailed());
    this.#launched.signal('SIGKILL');
    this.#poll();
  }

  /** Background processes may outlive the main process until the command is stopped. */
  #poll(): void {
    this.#nextPoll?.cancel();
    if (this.#state !== 'ended') return;
    if (!this.#launched.isAlive()) {
      this.#state = 'gone';
      this.#killTimer?.cancel();
      this.#markGone();
      return;
    }
    if (this.#order === 'none') return;
    // Repeated to catch a process that was being forked during the previous signal.
    if (this.#order === 'kill') this.#launched.signal('SIGKILL');
    this.#nextPoll = this.#clock.after(pollIntervalMs, () => this.#poll());
  }
}
