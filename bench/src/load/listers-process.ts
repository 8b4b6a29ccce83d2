/** Spawns clients that list keys continuously, and counts their completed lists. */
import { type ChildProcess, spawn } from 'node:child_process';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { RangeRequest } from '@quorate/proto';

export interface ListersTask {
  readonly endpoint: string;
  readonly count: number;
  /** The clients list all keys with the prefix `<name>/`. */
  readonly name: string;
}

const program = join(dirname(fileURLToPath(import.meta.url)), 'listers.js');

export function listRequest(name: string): Buffer {
  return RangeRequest.encode(RangeRequest.create({ key: Buffer.from(`${name}/`), rangeEnd: Buffer.from(`${name}0`) }));
}

export class Listers {
  /** Number of lists completed so far. */
  lists = 0;
  readonly #child: ChildProcess;

  constructor(task: ListersTask) {
    this.#child = spawn(process.execPath, [program, JSON.stringify(task)], { stdio: ['ignore', 'pipe', 'inherit'] });
    this.#child.stdout!.on('data', (dots: Buffer) => {
      this.lists += dots.length;
    });
  }

  /** Kills the clients. Throws if their process has already exited. */
  end(): void {
    if (this.#child.exitCode !== null) throw new Error('the listing clients exited unexpectedly');
    this.#child.kill('SIGKILL');
  }
}
