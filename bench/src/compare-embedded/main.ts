/**
 * Compares this checkout's embedded member with that of another built checkout. Each round starts a
 * process for both, which alternate in short turns. Results are medians over the rounds.
 *
 *   git worktree add ../baseline COMMIT && (cd ../baseline && npm run setup)
 *   npm run bench -- compare-embedded --baseline ../baseline [--operations put,get]
 *     [--callers 1,100,1000] [--kind plain] [--keys 10000] [--values 256] [--kv-get] [--seconds 3]
 *     [--warm-up 2] [--rounds 6] [--directory DIR] [--output DIR]
 *
 * --kind is plain, thread, shared, or cluster for a one-member cluster, whose writes have request IDs.
 * Gets of 10,000 keys hit the read cache, and gets of a million keys miss it. --kv-get reads with
 * `kv.get` instead of `text.get`. --seconds is per build, load and round.
 * On a busy host, only the CPU ratio is meaningful.
 */
import { existsSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { choose, millisOf, positiveInteger } from '../common/choose.ts';
import { count, times } from '../common/format.ts';
import { markdownTable, median, medianInterval } from '../common/report.ts';
import { resultsDirectory, root, writeResults } from '../common/results.ts';
import { Caller } from '../one-member/caller.ts';
import type { CallerOptions, Turn, TurnResult } from '../one-member/caller-process.ts';

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    operations: { type: 'string', default: 'put,get' },
    callers: { type: 'string', default: '1,100,1000' },
    kind: { type: 'string', default: 'plain' },
    keys: { type: 'string', default: '10000' },
    'kv-get': { type: 'boolean', default: false },
    values: { type: 'string', default: '256' },
    seconds: { type: 'string', default: '3' },
    'warm-up': { type: 'string', default: '2' },
    rounds: { type: 'string', default: '6' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-compare-embedded') },
    output: { type: 'string', default: resultsDirectory },
  },
});
if (values.baseline === undefined) throw new Error('--baseline must name a built checkout');
const { kind } = values;
if (!['plain', 'thread', 'shared', 'cluster'].includes(kind))
  throw new Error('--kind must be plain, thread, shared or cluster');
if (!/^\d+$/.test(values.values)) throw new Error('--values must be one size in bytes');

const turnMs = 100;
const warmUpMs = millisOf('--warm-up', values['warm-up']);
const keyCount = positiveInteger('--keys', values.keys);
const callerCounts = values.callers.split(',').map((callers) => positiveInteger('--callers', callers));

const setups = [values.baseline, root].map((checkout, i): CallerOptions => {
  const library = resolve(checkout, 'dist', 'quorate.js');
  if (!existsSync(library)) throw new Error(`${checkout} is not a built checkout; run "npm run setup" there`);
  const dataDir = join(values.directory, String(i));
  const cluster = kind === 'cluster' ? { peerPort: 24_930 + i } : {};
  const member = { shared: kind === 'shared', thread: kind === 'thread', usesKvGet: values['kv-get'], ...cluster };
  return { store: 'quorate', library, dataDir, ...member, keyCount, valueBytes: Number(values.values) };
});

/** Starts new processes, and returns their totals for each number of callers. */
async function measureRound(operation: Turn['operation']): Promise<TurnResult[][]> {
  const builds = setups.map((setup) => new Caller(setup));
  try {
    // One caller alone makes too few calls to fill the read cache, or for V8 to optimize the write path.
    for (const build of builds) await build.run({ operation, callers: 100, durationMs: warmUpMs });
    const totals = [];
    for (const callers of callerCounts) totals.push(await measureLoad(builds, { operation, callers }));
    return totals;
  } finally {
    await Promise.all(builds.map((build) => build.kill()));
  }
}

/** Returns the totals of the baseline and of this checkout. */
async function measureLoad(builds: readonly Caller[], load: Omit<Turn, 'durationMs'>): Promise<TurnResult[]> {
  for (const build of builds) await build.run({ ...load, durationMs: warmUpMs / 4 });
  const totals = builds.map(() => ({ calls: 0, elapsedMs: 0, cpuMicros: 0 }));
  for (let turn = 0; turn * turnMs < Number(values.seconds) * 1_000; turn++) {
    for (const at of turn % 2 === 0 ? [0, 1] : [1, 0]) {
      const result = await builds[at]!.run({ ...load, durationMs: turnMs });
      for (const field of ['calls', 'elapsedMs', 'cpuMicros'] as const) totals[at]![field] += result[field];
    }
  }
  return totals;
}

/** Summarizes one figure. The host's speed varies, so only values of one round are compared. */
function summarize(rounds: readonly TurnResult[][], figure: (result: TurnResult) => number) {
  const pairs = rounds.map((totals) => totals.map(figure));
  const ratios = pairs.map(([baseline, own]) => own! / baseline!);
  const [baseline, own] = [0, 1].map((at) => median(pairs.map((pair) => pair[at]!)));
  return { baseline: baseline!, own: own!, ratio: median(ratios), interval: medianInterval(ratios) };
}

const rows = [];
const removeData = (): void => rmSync(values.directory, { recursive: true, force: true });
try {
  for (const operation of choose('operation', values.operations, ['put', 'get'] as const)) {
    const results: TurnResult[][][] = [];
    while (results.length < Number(values.rounds)) {
      // Gets leave the data unchanged, so their later rounds reopen it instead of loading it again.
      if (operation === 'put' || results.length === 0) removeData();
      results.push(await measureRound(operation));
    }
    for (const [at, callers] of callerCounts.entries()) {
      const rounds = results.map((totals) => totals[at]!);
      const rate = summarize(rounds, ({ calls, elapsedMs }) => (1_000 * calls) / elapsedMs);
      rows.push({ operation, callers, rate, cpu: summarize(rounds, ({ calls, cpuMicros }) => cpuMicros / calls) });
    }
  }
} finally {
  removeData();
}
const cells = ({ baseline, own, ratio, interval }: ReturnType<typeof summarize>, show: (value: number) => string) => [
  `${show(own)} / ${show(baseline)}`,
  times(ratio),
  interval?.map(times).join(' to ') ?? '–',
];
const table = markdownTable(
  ['operation', 'callers', ...['calls/s', 'CPU per call (µs)'].flatMap((name) => [name, 'ratio', '95% interval'])],
  rows.map(({ operation, callers, rate, cpu }) => [
    ...[operation, count(callers), ...cells(rate, count)],
    ...cells(cpu, (micros) => micros.toFixed(1)),
  ]),
);
const file = writeResults(values.output, { kind, keyCount, usesKvGet: values['kv-get'], rows });
process.stdout.write(`Paired values read this checkout / baseline.\n\n${table}\n\nwritten to ${file}\n`);
