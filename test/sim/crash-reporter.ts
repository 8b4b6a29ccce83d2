/**
 * Names the seed during which the process dies. A process that runs out of memory cannot print
 * anything, so this module also runs as a child process, which sees its standard input close.
 */
import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const path = fileURLToPath(import.meta.url);

/** Returns a function that announces the seed that starts now, or undefined if none is running. */
export function startCrashReporter(): (seed: string | undefined) => void {
  const child = spawn(process.execPath, [path], { stdio: ['pipe', 'inherit', 'inherit'] });
  child.unref();
  (child.stdin as Socket).unref();
  return (seed) => void child.stdin.write(`${seed ?? ''}\n`);
}

async function report(): Promise<void> {
  let seed = '';
  for await (const line of createInterface(process.stdin)) seed = line;
  if (seed !== '') console.log(`seed ${seed} failed: the process crashed or was killed`);
}

if (process.argv[1] === path) await report();
