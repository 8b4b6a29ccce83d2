/** Controls the process of one store under test. */
import { type ChildProcess, fork } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { childrenOf } from '../common/processes.ts';
import type { Request, Response, Turn } from './side-process.ts';
import type { Setup, SideOptions } from './suite.ts';

const reapPollMs = 10;
const reapPollsMax = 500;

/** The process and its children are suspended between turns, so that their background work disturbs no other side. */
export class Side {
  readonly setup: Setup;
  readonly isBaseline: boolean;
  readonly #child: ChildProcess;
  /** Resolves with the failure to report if a request is waiting. */
  readonly #exited: Promise<Response>;

  constructor(options: SideOptions, isBaseline: boolean) {
    this.setup = options.setup;
    this.isBaseline = isBaseline;
    mkdirSync(options.directory, { recursive: true });
    this.#child = fork(new URL('./side-process.js', import.meta.url), [JSON.stringify(options)], {
      execArgv: [...process.execArgv, '--disable-warning=ExperimentalWarning'],
    });
    this.#exited = new Promise((resolve) => {
      this.#child.once('exit', (code, signal) => resolve({ kind: 'failed', reason: `exited with ${code ?? signal}` }));
    });
  }

  /** Opens and fills the store, and leaves it running. Returns false if the baseline lacks the suite. */
  async open(): Promise<boolean> {
    return this.#isSupported('the suite', await this.#send({ kind: 'open' }));
  }

  /** Returns false if the store lacks the row. */
  async warmUp(row: string, durationMs: number): Promise<boolean> {
    return this.#isSupported(`"${row}"`, await this.#sendResumed({ kind: 'warm-up', row, durationMs }));
  }

  async runTurn(row: string, durationMs: number): Promise<Turn> {
    const response = await this.#sendResumed({ kind: 'turn', row, durationMs });
    if (response.kind !== 'done') throw this.#failure(`"${row}"`, response.reason);
    return response.turn!;
  }

  suspend(): void {
    this.#signal('SIGSTOP');
  }

  /** Kills the process after it has reaped its children. The CPU time of an orphan would count as another program's. */
  async close(): Promise<void> {
    const children = this.#signalChildren('SIGKILL');
    this.#child.kill('SIGCONT');
    for (let i = 0; i < reapPollsMax && children.some((pid) => existsSync(`/proc/${pid}`)); i++)
      await sleep(reapPollMs);
    await this.kill();
  }

  /** Sends its signals before it returns, so that an exit handler can call it. */
  async kill(): Promise<void> {
    this.#signal('SIGKILL');
    await this.#exited;
  }

  async #sendResumed(request: Request): Promise<Response> {
    this.#signal('SIGCONT');
    const response = await this.#send(request);
    this.suspend();
    return response;
  }

  #send(request: Request): Promise<Response> {
    // A send fails only if the process has exited.
    const response = new Promise<Response>((resolve) => this.#child.once('message', resolve).send(request, () => {}));
    return Promise.race([this.#exited, response]);
  }

  #isSupported(what: string, response: Response): boolean {
    if (response.kind === 'done') return true;
    if (response.kind === 'unsupported') return false;
    if (response.kind === 'failed' || !this.isBaseline) throw this.#failure(what, response.reason);
    process.stderr.write(`skipping ${what} for the baseline's ${this.setup}: ${response.reason.split('\n')[0]}\n`);
    return false;
  }

  #failure(what: string, reason: string): Error {
    return new Error(`${what} failed for ${this.isBaseline ? "the baseline's " : ''}${this.setup}: ${reason}`);
  }

  #signal(signal: NodeJS.Signals): void {
    this.#signalChildren(signal);
    this.#child.kill(signal);
  }

  /** Returns the process IDs of the children. */
  #signalChildren(signal: NodeJS.Signals): number[] {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return [];
    const children = childrenOf(this.#child.pid!);
    for (const pid of children) {
      try {
        process.kill(pid, signal);
      } catch {
        // It has exited since it was listed.
      }
    }
    return children;
  }
}
