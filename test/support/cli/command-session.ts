/**
 * Runs an interactive program. Tests can read its output, write to its input and send it signals.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { waitFor } from '../servers/kvd-process.ts';
import { neutralEnvironment } from './byte-command.ts';

export interface SessionResult {
  /** The exit code, or the name of the terminating signal. */
  readonly end: number | string;
  readonly stdout: string;
  readonly stderr: string;
}

export class CommandSession {
  readonly #child: ChildProcess;
  readonly #closed: Promise<number | string>;
  #stdout = '';
  #stderr = '';

  /**
   * Starts the program. `env` is added to an environment stripped of etcd, kvd and kvctl variables.
   */
  constructor(words: readonly string[], env: Readonly<Record<string, string>> = {}) {
    const [program, ...args] = words;
    this.#child = spawn(program!, args, { env: { ...neutralEnvironment(), ETCDCTL_API: '3', ...env } });
    this.#child.stdout!.on('data', (chunk: Buffer) => {
      this.#stdout += chunk.toString('latin1');
    });
    this.#child.stderr!.on('data', (chunk: Buffer) => {
      this.#stderr += chunk.toString('latin1');
    });
    // The program may exit before its input is written.
    this.#child.stdin!.on('error', () => {});
    this.#closed = new Promise((resolve, reject) => {
      this.#child.once('error', reject);
      this.#child.once('close', (code, signal) => resolve(code ?? signal ?? 'unknown'));
    });
  }

  get pid(): number {
    return this.#child.pid!;
  }

  get stdout(): string {
    return this.#stdout;
  }

  type(text: string): void {
    this.#child.stdin!.write(text);
  }

  closeInput(): void {
    this.#child.stdin!.end();
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }

  /** Waits until standard output matches `pattern`. */
  says(pattern: RegExp, limitMs?: number): Promise<RegExpMatchArray> {
    return this.#until(pattern, () => this.#stdout, limitMs);
  }

  /** Waits until standard error matches `pattern`. */
  warns(pattern: RegExp, limitMs?: number): Promise<RegExpMatchArray> {
    return this.#until(pattern, () => this.#stderr, limitMs);
  }

  /** Waits for the program to exit, and kills it after `limitMs`. */
  async ended(limitMs = 60_000): Promise<SessionResult> {
    const timer = setTimeout(() => this.#child.kill('SIGKILL'), limitMs);
    const end = await this.#closed;
    clearTimeout(timer);
    return { end, stdout: this.#stdout, stderr: this.#stderr };
  }

  /** Kills the program with SIGKILL. */
  async kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#closed;
  }

  async #until(pattern: RegExp, output: () => string, limitMs = 60_000): Promise<RegExpMatchArray> {
    try {
      return await waitFor(`output matching ${pattern}`, limitMs, async () => output().match(pattern) ?? undefined);
    } catch (error) {
      throw new Error(`${String(error)}\nstdout: ${this.#stdout}\nstderr: ${this.#stderr}`);
    }
  }
}
