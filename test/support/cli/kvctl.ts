/** Runs kvctl as a child process or in-process, and captures its output. */
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { Readable } from 'node:stream';
import { systemClock } from '@quorate/client/internal';
import { processIo, run } from 'kvctl';
import { kvctlProgram } from '../servers/kvd-process.ts';

export interface CommandResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a program to completion, for at most `limitMs`. Aborting `stop` sends it SIGINT. */
export function runCommand(
  program: string,
  args: readonly string[],
  options: {
    readonly input?: string;
    readonly limitMs?: number;
    readonly env?: Readonly<Record<string, string>>;
    readonly stop?: AbortSignal;
  } = {},
): Promise<CommandResult> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { env: { ...process.env, ...options.env } });
    const out: Buffer[] = [];
    const err: Buffer[] = [];
    const timer = setTimeout(() => child.kill('SIGKILL'), options.limitMs ?? 30_000);
    options.stop?.addEventListener('abort', () => child.kill('SIGINT'), { once: true });
    child.stdout.on('data', (chunk: Buffer) => out.push(chunk));
    child.stderr.on('data', (chunk: Buffer) => err.push(chunk));
    child.on('error', reject);
    child.on('close', (code) => {
      clearTimeout(timer);
      resolve({ code, stdout: Buffer.concat(out).toString(), stderr: Buffer.concat(err).toString() });
    });
    // A program that does not read its input may exit before the write, even an empty one.
    child.stdin.on('error', () => {});
    child.stdin.end(options.input ?? '');
  });
}

/** Runs ES module source text in a child process. The module must exit on its own. */
export function runModule(text: string): Promise<CommandResult> {
  return runCommand(process.execPath, ['--input-type=module', '-e', text], { limitMs: 40_000 });
}

export function runKvctl(args: readonly string[], options?: Parameters<typeof runCommand>[2]): Promise<CommandResult> {
  return runCommand(process.execPath, [kvctlProgram, ...args], options);
}

/**
 * A kvctl invocation as byte strings, without --endpoints. Environment variables have no prefix.
 */
export interface KvctlLine {
  readonly args: readonly string[];
  readonly stdin?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** Runs kvctl in this process, which is ten times faster than spawning it. Returns byte strings. */
export async function runKvctlHere({ args, stdin = '', env = {} }: KvctlLine, target: string): Promise<CommandResult> {
  const stdout: Uint8Array[] = [];
  const stderr: Uint8Array[] = [];
  const code = await run(['--endpoints', target, ...args], {
    ...processIo,
    env: Object.fromEntries(Object.entries(env).map(([name, value]) => [`KVCTL_${name}`, value])),
    stdin: Readable.from(stdin === '' ? [] : [Buffer.from(stdin, 'latin1')]),
    stdout: {
      write: (bytes, done) => {
        stdout.push(bytes);
        done?.();
      },
    },
    stderr: { write: (bytes) => stderr.push(bytes) },
    clock: systemClock,
    readFile: readFileSync,
    columns: 100,
    version: '0.0.0',
  });
  const text = (chunks: readonly Uint8Array[]): string => Buffer.concat(chunks).toString('latin1');
  return { code, stdout: text(stdout), stderr: text(stderr) };
}
