/** Bundles the simulator with or without a bug, and runs the bundle under CPU time limits. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { build } from 'rolldown';
import { type Mutation, mutationPlugin } from '../mutants/mutant.ts';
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
}

export interface Outcome {
  /** The last seed that started. */
  readonly seed: number;
  readonly cpuSeconds: number;
  readonly failure?: { readonly kind: 'violation' | 'crash' | 'hang'; readonly text: string };
}

export interface Build {
  /** The checkout, which is only read. */
  readonly root: string;
  /** Output directory, from which third-party libraries must be resolvable. */
  readonly directory: string;
  /** The Node.js executable that runs the bundle. */
  readonly node: string;
}

/** Runs seeds in a new process, and stops at the first failure. */
export type Simulator = (seeds: Seeds) => Promise<Outcome>;

const nodeFlags = ['--max-semi-space-size=32', '--initial-old-space-size=512', '--max-old-space-size=2048'];
/** Wall-clock limit of one seed, for a process that is blocked and uses no CPU time. */
const blockedMsMax = 10 * 60_000;
const stderrLengthMax = 64 * 1024;

/** Resolves with undefined if the simulator does not load the file that `bug` changes. */
export async function bundleSimulator(
  { root, directory, node }: Build,
  bug?: Mutation,
): Promise<Simulator | undefined> {
  const { output } = await build({
    input: ['simulate.ts', 'cpu-meter.ts'].map((file) => join(root, 'test', 'planted', file)),
    platform: 'node',
    external: /^(?![./\0]|@quorate\/|quorate(?:\/|$))/,
    resolve: { conditionNames: ['kvsource', 'node', 'import'] },
    plugins: [mutationPlugin(root, () => bug)],
    output: { dir: directory, entryFileNames: '[name].mjs', chunkFileNames: '[name].mjs' },
    logLevel: 'silent',
  });
  const modules = output.flatMap((file) => (file.type === 'chunk' ? file.moduleIds : []));
  if (bug !== undefined && !modules.includes(join(root, bug.file))) return undefined;
  return (seeds) => runProgram(node, join(directory, 'simulate.mjs'), seeds);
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
  const flags = limits.localReads === true ? ['--local-reads'] : [];
  const args = [...nodeFlags, program, String(limits.first), String(limits.count), ...flags];
  const child = spawn(node, args, { stdio: ['ignore', 'ignore', 'pipe', 'pipe'] });
  const closed = once(child, 'close');
  let stderr = '';
  child.stderr!.on('data', (chunk) => {
    stderr = (stderr + chunk).slice(-stderrLengthMax);
  });
  let current: { readonly seed: number; readonly cpuSeconds: number; readonly startedMs: number } | undefined;
  let cpuSeconds = 0;
  for await (const line of createInterface(child.stdio[progressFd] as Readable)) {
    const progress = JSON.parse(line) as Progress;
    cpuSeconds = progress.cpuSeconds;
    if (progress.seed !== undefined) current = { seed: progress.seed, cpuSeconds, startedMs: Date.now() };
    if (current === undefined) continue;
    const outcome = { seed: current.seed, cpuSeconds };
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
  if (code === 0) return { seed: current.seed, cpuSeconds };
  const reason = /^(?:\w*Error|FATAL ERROR)\b.*/m.exec(stderr)?.[0] ?? `exit with ${signal ?? code}`;
  return { seed: current.seed, cpuSeconds, failure: { kind: 'crash', text: `the simulator crashed: ${reason}` } };
}
