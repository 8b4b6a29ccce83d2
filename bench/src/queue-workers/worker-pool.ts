/** Spreads the workers of one library over child processes. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { killAll } from '../common/processes.ts';
import type { Target } from './libraries.ts';
import type { Command, Tally, WorkerSettings } from './worker-process.ts';

const pollMs = 50;
const timeoutMs = 60_000;

export class WorkerPool {
  readonly #children: readonly ChildProcess[];

  constructor(target: Target, processCount: number) {
    const program = new URL('./worker-process.js', import.meta.url);
    this.#children = Array.from({ length: processCount }, () => fork(program, [JSON.stringify(target)]));
  }

  get pids(): number[] {
    return this.#children.map(({ pid }) => pid!);
  }

  async start({ workers, concurrency, jobMs }: WorkerSettings): Promise<void> {
    const shareOf = (i: number): number => Math.ceil((workers - i) / this.#children.length);
    await this.#send((i) => ({ kind: 'start', workers: shareOf(i), concurrency, jobMs }));
  }

  /** Rejects if the workers process more or fewer jobs than `jobCount`. */
  async waitForJobs(jobCount: number): Promise<Tally> {
    const total: Tally = { jobCount: 0, totalWaitMs: 0, lastEndMs: 0 };
    for (const deadlineMs = Date.now() + timeoutMs; total.jobCount < jobCount && Date.now() < deadlineMs; ) {
      await sleep(pollMs);
      for (const tally of await this.#send(() => ({ kind: 'tally' }))) {
        total.jobCount += tally.jobCount;
        total.totalWaitMs += tally.totalWaitMs;
        total.lastEndMs = Math.max(total.lastEndMs, tally.lastEndMs);
      }
    }
    if (total.jobCount !== jobCount) throw new Error(`the workers processed ${total.jobCount} of ${jobCount} jobs`);
    return total;
  }

  /** Closes the workers. The processes stay, so that their compiled code serves the next case. */
  async close(): Promise<void> {
    await this.#send(() => ({ kind: 'close' }));
  }

  kill(): Promise<void> {
    return killAll(this.#children);
  }

  #send(commandOf: (index: number) => Command): Promise<Tally[]> {
    const responses = this.#children.map(async (child, i) => {
      child.send(commandOf(i));
      return (await once(child, 'message', { signal: AbortSignal.timeout(timeoutMs) }))[0] as Tally;
    });
    return Promise.all(responses);
  }
}
