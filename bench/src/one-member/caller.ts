/** Controls a process that calls an in-process store. */
import { type ChildProcess, fork } from 'node:child_process';
import { killAll } from '../common/processes.ts';
import type { CallerOptions, Turn, TurnResult } from './caller-process.ts';

/** The process is suspended between its turns, so that its background work disturbs no other. */
export class Caller {
  readonly #child: ChildProcess;
  readonly #exited: Promise<never>;

  constructor(options: CallerOptions) {
    this.#child = fork(new URL('./caller-process.js', import.meta.url), [JSON.stringify(options)]);
    this.#exited = new Promise((_, reject) => {
      this.#child.once('exit', (code) => reject(new Error(`the caller of ${options.store} exited with code ${code}`)));
    });
    // An exit is an error only if a turn is waiting.
    this.#exited.catch(() => {});
  }

  /** Runs one turn. Rejects if the process exits first. */
  async run(turn: Turn): Promise<TurnResult> {
    this.#child.kill('SIGCONT');
    const response = new Promise<TurnResult>((resolve, reject) => {
      this.#child.once('message', resolve).send(turn, (error) => error && reject(error));
    });
    const result = await Promise.race([this.#exited, response]);
    this.#child.kill('SIGSTOP');
    return result;
  }

  kill(): Promise<void> {
    return killAll([this.#child]);
  }
}
