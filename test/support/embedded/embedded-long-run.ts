/**
 * Runs an embedded member with default options on an accelerated clock, in child processes. See
 * packages/quorate/src/testing/long-run-child.ts.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { root } from '../root.ts';

const packages = join(root, 'packages');
const program = join(packages, 'quorate', 'dist', 'testing', 'long-run-child.js');

/** Totals and peak resource usage of a run. */
export interface RunReport {
  readonly updates: number;
  readonly rejected: number;
  readonly residentBytes: number;
  readonly fileBytes: number;
  readonly updatesPerSecond: number;
}

/** Startup cost and store contents after a restart. */
export interface NextStart {
  readonly openMs: number;
  readonly processorMs: number;
  readonly keys: number;
  readonly updates: number;
}

/** Updates 1,000 keys for `minutes` of virtual time, then reopens the member. */
export async function live(updates: number, minutes: number): Promise<RunReport & { readonly next: NextStart }> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-life-'));
  try {
    const report = await run<RunReport>('live', directory, String(updates), String(minutes));
    return { ...report, next: await run<NextStart>('open', directory) };
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Runs the child and parses its last output line as the result. Earlier lines are printed. */
async function run<T>(...args: string[]): Promise<T> {
  // The default of Node.js 20. Newer versions let the young generation take much more of the RSS.
  const heapFlag = '--max-semi-space-size=16';
  const child = spawn(process.execPath, [heapFlag, program, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  let last: string | undefined;
  for await (const line of createInterface({ input: child.stdout })) {
    if (last !== undefined) console.log(last);
    last = line;
  }
  const [code] = await closed;
  if (code !== 0 || last === undefined) throw new Error(`the member exited with ${code}`);
  return JSON.parse(last) as T;
}
