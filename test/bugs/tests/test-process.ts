/** Runs test files against mutations in a child process, which it replaces after a hang. */
import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { Trial, Verdict } from './trial.ts';

/** A test counts as hung after this multiple of its normal duration. */
const timeoutFactor = 10;
const timeoutMsMin = 60_000;
/** Timeout for a run whose normal duration is not yet known. */
const firstMsMax = 30 * 60_000;

export class TestProcess {
  /** How long each test took without a mutation. */
  readonly #normalMs = new Map<string, number>();
  #child: ChildProcess | undefined;

  constructor() {
    process.on('exit', this.#kill);
  }

  /** Runs one trial at a time. Run a test without a mutation first, which sets its timeout. */
  run(trial: Trial): Promise<Verdict> {
    // A separate process group lets one signal kill the child and all its descendants.
    this.#child ??= fork(fileURLToPath(new URL('trial.js', import.meta.url)), { detached: true });
    const child = this.#child;
    const normalMs = trial.mutation && this.#normalMs.get(trial.test);
    const timer = setTimeout(
      this.#kill,
      normalMs === undefined ? firstMsMax : Math.max(timeoutFactor * normalMs, timeoutMsMin),
    );
    const startedMs = Date.now();
    return new Promise<Verdict>((resolve, reject) => {
      child.once('message', resolve);
      child.once('exit', (code, signal) => {
        this.#child = undefined;
        if (signal === 'SIGKILL') resolve({ failure: 'the test hangs' });
        else reject(new Error(`the runner for ${trial.test} exited with ${signal ?? code}`));
      });
      child.send(trial);
    }).finally(() => {
      clearTimeout(timer);
      child.removeAllListeners('exit');
      if (trial.mutation === undefined) this.#normalMs.set(trial.test, Date.now() - startedMs);
    });
  }

  close(): void {
    process.off('exit', this.#kill);
    this.#kill();
  }

  readonly #kill = (): void => {
    if (this.#child?.exitCode === null && this.#child.signalCode === null) process.kill(-this.#child.pid!, 'SIGKILL');
  };
}
