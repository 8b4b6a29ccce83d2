/** Four processes share a data directory and increment one counter while its owner is killed. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { open } from 'quorate';
import { expect, onTestFinished } from 'vitest';
import { waitFor } from '../servers/kvd-process.ts';

const program = fileURLToPath(new URL('shared-dir-worker.mjs', import.meta.url));
const processCount = 4;
const progressLimitMs = 60_000;

class Worker {
  readonly name: string;
  readonly child: ChildProcess;
  readonly closed: Promise<unknown>;
  increments = 0;
  /** The longest increment since it was last reset. */
  longestMs = 0;
  stderr = '';
  isKilled = false;

  constructor(name: string, dataDir: string) {
    this.name = name;
    this.child = spawn(process.execPath, [program, name, JSON.stringify({ dataDir })]);
    this.closed = once(this.child, 'close');
    this.child.stderr!.on('data', (text) => (this.stderr += text));
    this.child.stdin!.on('error', () => {});
    createInterface({ input: this.child.stdout! }).on('line', (line) => {
      this.increments++;
      this.longestMs = Math.max(this.longestMs, Number(line));
    });
  }

  async kill(): Promise<void> {
    this.isKilled = true;
    this.child.kill('SIGKILL');
    await this.closed;
  }
}

export class SharedDirScenario {
  readonly dataDir: string;
  /** The longest increment in each interval between two kills. */
  readonly waitsMs: number[] = [];
  readonly #workers: Worker[] = [];

  /** Starts the processes, which are killed when the test ends. */
  constructor() {
    const parent = mkdtempSync(join(tmpdir(), 'quorate-shared-'));
    this.dataDir = join(parent, 'data');
    for (let i = 0; i < processCount; i++) this.#spawn();
    onTestFinished(async () => {
      await Promise.all(this.#workers.map((worker) => worker.kill()));
      rmSync(parent, { recursive: true });
    });
  }

  /** The process that the lock file names. */
  get owner(): ChildProcess {
    return this.#owner.child;
  }

  /** Resolves when every process has completed an increment that it started after this call. */
  async progress(): Promise<void> {
    const targets = this.#running.map((worker) => ({ worker, increments: worker.increments + 2 }));
    await waitFor('increments in every process', progressLimitMs, async () => {
      for (const { name, child, stderr } of this.#running)
        if (child.exitCode !== null || child.signalCode !== null) throw new Error(`${name} exited: ${stderr}`);
      return targets.every(({ worker, increments }) => worker.increments >= increments) || undefined;
    });
  }

  /** Kills the owner and starts a replacement. */
  async killOwner(): Promise<void> {
    this.#recordWait();
    await this.#owner.kill();
    this.#spawn();
  }

  /** Lets all processes close their handles, verifies the counter, and returns its value. */
  async finish(): Promise<number> {
    this.#recordWait();
    const survivors = this.#running;
    for (const { child } of survivors) child.stdin!.end();
    await Promise.all(survivors.map(({ closed }) => closed));
    // On an overloaded host, an owner really stalls, and rightly warns of that.
    const stall = /^.*this process blocked its event loop.*\n(\(Use .*\n)?/m;
    const exits = survivors.map(({ child, stderr }) => ({ code: child.exitCode, stderr: stderr.replace(stall, '') }));
    expect(exits).toEqual(Array(processCount).fill({ code: 0, stderr: '' }));

    await using db = await open({ dataDir: this.dataDir });
    const { total, by } = (await db.json.get<{ total: number; by: Record<string, number> }>('counter'))!;
    for (const { name, increments, isKilled } of this.#workers) {
      // A killed process may have had one increment in flight.
      expect(isKilled ? [increments, increments + 1] : [increments], name).toContain(by[name] ?? 0);
    }
    expect(Object.values(by).reduce((sum, count) => sum + count)).toBe(total);
    return total;
  }

  get #running(): Worker[] {
    return this.#workers.filter(({ isKilled }) => !isKilled);
  }

  get #owner(): Worker {
    const { pid } = JSON.parse(readFileSync(join(this.dataDir, 'lock'), 'utf8'));
    return this.#running.find(({ child }) => child.pid === pid)!;
  }

  #spawn(): void {
    this.#workers.push(new Worker(`p${this.#workers.length + 1}`, this.dataDir));
  }

  #recordWait(): void {
    this.waitsMs.push(Math.max(...this.#running.map(({ longestMs }) => longestMs)));
    for (const worker of this.#running) worker.longestMs = 0;
  }
}
