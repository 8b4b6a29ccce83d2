/**
 * Runs a load generator in a child process, so that its work does not affect the measurement. The
 * child takes its task as an argument, reads one turn per line from stdin, and writes one result
 * per line to stdout.
 */
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import type { LoadResult, LoadTask, Turn } from './generator.ts';

/** Command that starts the built-in load generator. */
const ownProgram: readonly string[] = [process.execPath, join(dirname(fileURLToPath(import.meta.url)), 'main.js')];

export class LoadProcess {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #results: AsyncIterator<string>;

  /** The optional command starts another generator that implements the same protocol. */
  constructor(task: LoadTask, [command, ...args]: readonly string[] = ownProgram) {
    this.#child = spawn(command!, [...args, JSON.stringify(task)], { stdio: ['pipe', 'pipe', 'inherit'] });
    this.#results = createInterface(this.#child.stdout)[Symbol.asyncIterator]();
    // If the child exits, `turn` detects that from its closed stdout.
    this.#child.stdin.on('error', () => {});
  }

  /**
   * Runs one turn and resolves with the cumulative results once all requests have completed.
   * Rejects if the generator exits.
   */
  async turn(turn: Turn): Promise<LoadResult> {
    this.#child.stdin.write(`${JSON.stringify(turn)}\n`);
    const { value, done } = await this.#results.next();
    if (done === true) throw new Error('the load generator exited unexpectedly');
    return JSON.parse(value) as LoadResult;
  }

  close(): void {
    this.#child.stdin.end();
  }
}
