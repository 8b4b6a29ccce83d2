/** Bundles the simulator with or without a bug, and runs the bundle under CPU time limits. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { bundle } from '../../sim/bundle.ts';
import type { Target, Weights } from '../../sim/cpu-shares.ts';
import { otherNodes } from '../../support/vitest/process-pool.ts';
import { type Mutation, mutationPlugin, type SourcePlugin } from '../bug.ts';
import { type Progress, progressFd } from './progress.ts';

export interface Seeds {
  readonly first: number;
  readonly count: number;
  /** CPU time after which the process is stopped without a failure. */
  readonly cpuSecondsMax: number;
  /** CPU time after which a single seed counts as an infinite loop. */
  readonly hangSeconds: number;
  /** Turns local reads on in every seed. */
  readonly localReads?: boolean | undefined;
  /** Default: equal CPU time for all workloads. */
  readonly weights?: Weights | undefined;
}

export interface Outcome {
  /** The last seed that started. */
  readonly seed: number;
  readonly target?: Target | undefined;
  readonly cpuSeconds: number;
  readonly failure?: { readonly kind: 'violation' | 'crash' | 'hang'; readonly text: string };
}

/** Runs seeds in a new process, and stops at the first failure. */
export type Simulator = (seeds: Seeds) => Promise<Outcome>;

const nodeFlags = ['--max-semi-space-size=32', '--initial-old-space-size=512', '--max-old-space-size=2048'];
/** Wall-clock limit of one seed, for a process that is blocked and uses no CPU time. */
const blockedMsMax = 10 * 60_000;
const stderrLengthMax = 64 * 1024;

/** Like the tests of the simulator, the searches prefer a newer Node.js, on which it is faster. */
export const simulatorNode: { readonly line: string | number; readonly program: string } = otherNodes()[0] ?? {
  line: process.versions.node,
  program: process.execPath,
};

export async function bundleSimulator(
  root: string,
  plugin?: SourcePlugin,
): Promise<{ readonly simulator: Simulator; readonly sources: readonly string[] }> {
  const { directory, sources } = await bundle(
    root,
    ['test/bugs/simulator/simulate.ts', 'test/bugs/simulator/cpu-meter.ts'],
    plugin,
  );
  return { simulator: (seeds) => runProgram(simulatorNode.program, join(directory, 'simulate.mjs'), seeds), sources };
}

/** Resolves with undefined if the simulator does not load the file that `bug` changes. */
export async function bundleWithBug(root: string, bug: Mutation): Promise<Simulator | undefined> {
  const { simulator, sources } = await bundleSimulator(
    root,
    mutationPlugin(root, () => bug),
  );
  return sources.includes(join(root, bug.file)) ? simulator : undefined;
}

/** Runs each request only once. All searches start at the same seed, so many end at the same one. */
export function memoized(simulator: Simulator): Simulator {
  const outcomes = new Map<string, Promise<Outcome>>();
  return (seeds) => {
    const key = JSON.stringify(seeds);
    if (!outcomes.has(key)) outcomes.set(key, simulator(seeds));
    return outcomes.get(key)!;
  };
}

/** Runs a program that reports its {@link Progress}. Rejects if it exits before its first seed. */
export async function runProgram(node: string, program: string, limits: Seeds): Promise<Outcome> {
  // JSON has no infinity.
  const seeds = JSON.stringify({ ...limits, count: Math.min(limits.count, Number.MAX_SAFE_INTEGER) });
  const args = [...nodeFlags, program, seeds];
  const child = spawn(node, args, { stdio: ['ignore', 'ignore', 'pipe', 'pipe'] });
  const closed = once(child, 'close');
  let stderr = '';
  child.stderr!.on('data', (chunk) => {
    stderr = (stderr + chunk).slice(-stderrLengthMax);
  });
  let current: (Outcome & { readonly startedMs: number }) | undefined;
  let cpuSeconds = 0;
  for await (const line of createInterface(child.stdio[progressFd] as Readable)) {
    const progress = JSON.parse(line) as Progress;
    cpuSeconds = progress.cpuSeconds;
    const { seed, target } = progress;
    if (seed !== undefined) current = { seed, target, cpuSeconds, startedMs: Date.now() };
    if (current === undefined) {
      if (cpuSeconds > limits.hangSeconds) child.kill('SIGKILL');
      continue;
    }
    const outcome = { seed: current.seed, target: current.target, cpuSeconds };
    const isHung =
      cpuSeconds - current.cpuSeconds > limits.hangSeconds || Date.now() - current.startedMs > blockedMsMax;
    if (progress.violation === undefined && !isHung && cpuSeconds <= limits.cpuSecondsMax) continue;
    child.kill('SIGKILL');
    if (cpuSeconds > limits.cpuSecondsMax) return outcome;
    if (progress.violation !== undefined)
      return { ...outcome, failure: { kind: 'violation', text: progress.violation } };
    return { ...outcome, failure: { kind: 'hang', text: 'the simulation does not finish' } };
  }
  const [code, signal] = await closed;
  if (current === undefined) throw new Error(`the simulator exited before its first seed:\n${stderr}`);
  const outcome = { seed: current.seed, target: current.target, cpuSeconds };
  if (code === 0) return outcome;
  const reason = /^(?:\w*Error|FATAL ERROR)\b.*/m.exec(stderr)?.[0] ?? `exit with ${signal ?? code}`;
  return { ...outcome, failure: { kind: 'crash', text: `the simulator crashed: ${reason}` } };
}
