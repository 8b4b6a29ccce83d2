/**
 * Runs programs with binary arguments, input and output, represented as strings with one character
 * per byte. Node.js encodes arguments as UTF-8, so non-ASCII arguments are passed as shell escapes.
 */
import { spawn } from 'node:child_process';

export interface ByteResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ByteCommandOptions {
  readonly stdin?: string;
  /** The complete environment. Defaults to that of this process. */
  readonly env?: Readonly<Record<string, string>>;
  /** Timeout after which the program is killed. Defaults to 30 s. */
  readonly limitMs?: number;
}

/** Runs a program to completion. */
export function runBytes(words: readonly string[], options: ByteCommandOptions = {}): Promise<ByteResult> {
  const { stdin = '', env, limitMs = 30_000 } = options;
  return new Promise((resolve, reject) => {
    const [program, ...args] = words.every(isAscii) ? words : spelledOut(words);
    const child = spawn(program!, args, {
      env: env ?? process.env,
      timeout: limitMs,
      killSignal: 'SIGKILL',
    });
    const stdout: Buffer[] = [];
    const stderr: Buffer[] = [];
    child.stdout.on('data', (chunk: Buffer) => stdout.push(chunk));
    child.stderr.on('data', (chunk: Buffer) => stderr.push(chunk));
    child.on('error', reject);
    child.on('close', (code) => resolve({ code, stdout: textOf(stdout), stderr: textOf(stderr) }));
    // A program that does not read its input may exit before the input is written.
    child.stdin.on('error', () => {});
    child.stdin.end(Buffer.from(stdin, 'latin1'));
  });
}

/**
 * Returns the environment without the variables that etcd, kvd and kvctl read. Go programs such as
 * etcdctl are limited to one thread with garbage collection off, because most are short-lived.
 */
export function neutralEnvironment(): Record<string, string> {
  const kept = Object.entries(process.env).filter(
    (entry): entry is [string, string] => entry[1] !== undefined && !/^(?:ETCD|KVD|KVCTL)/.test(entry[0]),
  );
  return { ...Object.fromEntries(kept), GOMAXPROCS: '1', GOGC: 'off' };
}

function isAscii(word: string): boolean {
  return /^[\t\n -~]*$/.test(word);
}

/**
 * Wraps a command in bash. `--norc` is needed because bash treats a socket on stdin as a remote
 * login and reads ~/.bashrc.
 */
function spelledOut(words: readonly string[]): string[] {
  return ['/bin/bash', '--norc', '-c', `exec ${words.map(quoted).join(' ')}`];
}

/** Quotes arbitrary bytes as a single bash word. */
export function quoted(word: string): string {
  return `$'${word.replace(/[^\w./:=,-]/gs, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`)}'`;
}

function textOf(chunks: readonly Buffer[]): string {
  return Buffer.concat(chunks).toString('latin1');
}
