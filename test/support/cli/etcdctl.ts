/**
 * Runs etcdctl through a small persistent shell. Forking the test process copies its memory, which
 * would add 20% to the cost of each run.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ByteResult, neutralEnvironment, quoted } from './byte-command.ts';

export interface EtcdctlOptions {
  readonly stdin?: string;
  /** Environment variables without their prefix: `WRITE_OUT` for ETCDCTL_WRITE_OUT. */
  readonly env?: Readonly<Record<string, string>>;
}

const limitMs = 30_000;

let starter: Starter | undefined;

/** Runs the program at `path` to completion. Arguments, input and output are byte strings. */
export function runEtcdctl(path: string, args: readonly string[], options: EtcdctlOptions = {}): Promise<ByteResult> {
  starter ??= new Starter();
  return starter.run([path, ...args], options);
}

/** A persistent shell that runs commands from files and reports their exit codes. */
class Starter {
  readonly #directory = mkdtempSync(join(tmpdir(), 'etcdctl-'));
  readonly #shell: ChildProcess;
  readonly #waiting = new Map<string, (code: number) => void>();
  #count = 0;
  #output = '';

  constructor() {
    const env = { ...neutralEnvironment(), ETCDCTL_API: '3' };
    // A separate process group, so that a timeout can kill the shell and its children.
    this.#shell = spawn('/bin/bash', ['--norc', '-s'], { env, detached: true, stdio: ['pipe', 'pipe', 'inherit'] });
    this.#shell.stdout!.on('data', (chunk: Buffer) => this.#take(String(chunk)));
    // The shell exits when its input closes, which happens when this process exits.
    for (const handle of [this.#shell, this.#shell.stdin as Socket, this.#shell.stdout as Socket]) handle.unref();
    this.#shell.stdin!.write(`trap 'rm -r ${this.#directory}' EXIT\n`);
  }

  async run(words: readonly string[], { stdin = '', env = {} }: EtcdctlOptions): Promise<ByteResult> {
    const id = String(++this.#count);
    const file = join(this.#directory, id);
    const variables = Object.entries(env).map(([name, value]) => `ETCDCTL_${name}=${quoted(value)} `);
    const command = `${variables.join('')}${words.map(quoted).join(' ')}`;
    writeFileSync(`${file}.in`, stdin, 'latin1');
    writeFileSync(file, `${command} <${file}.in >${file}.out 2>${file}.err\necho ${id} $?\n`);
    const code = await new Promise<number>((resolve, reject) => {
      const limit = setTimeout(() => {
        process.kill(-this.#shell.pid!, 'SIGKILL');
        starter = undefined;
        reject(new Error(`timed out after ${limitMs} ms: ${words.join(' ')}`));
      }, limitMs);
      this.#waiting.set(id, (ended) => {
        clearTimeout(limit);
        resolve(ended);
      });
      this.#shell.stdin!.write(`. ${file} &\n`);
    });
    const [stdout, stderr] = [`${file}.out`, `${file}.err`].map((path) => readFileSync(path, 'latin1'));
    for (const path of [file, `${file}.in`, `${file}.out`, `${file}.err`]) rmSync(path);
    return { code, stdout: stdout!, stderr: stderr! };
  }

  #take(text: string): void {
    const lines = (this.#output + text).split('\n');
    this.#output = lines.pop()!;
    for (const line of lines) {
      const [id, code] = line.split(' ') as [string, string];
      this.#waiting.get(id)?.(Number(code));
      this.#waiting.delete(id);
    }
  }
}
