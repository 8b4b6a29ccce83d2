/**
 * Compares this checkout's embedded member with that of another built checkout. Each round starts a
 * process for both, which alternate in short turns. Results are medians over the rounds.
 *
 *   git worktree add ../baseline COMMIT && (cd ../baseline && npm run setup)
 *   npm run bench -- compare-embedded --baseline ../baseline [--operations put,get]
 *     [--callers 1,100,1000] [--kind plain] [--values 256] [--seconds 3] [--rounds 6]
 *     [--directory DIR] [--output DIR]
 *
 * --kind is plain, shared, or cluster for a one-member cluster, whose writes have request IDs.
 * On a busy host, only the CPU ratio is meaningful.
 */
import { existsSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { count, times } from '../common/format.ts';
import { markdownTable, median, medianInterval } from '../common/report.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { Caller } from '../one-member/caller.ts';
import type { CallerOptions, Turn, TurnResult } from '../one-member/caller-process.ts';
import { root } from '../servers/servers.ts';

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    operations: { type: 'string', default: 'put,get' },
    callers: { type: 'string', default: '1,100,1000' },
    kind: { type: 'string', default: 'plain' },
    values: { type: 'string', default: '256' },
    seconds: { type: 'string', default: '3' },
    rounds: { type: 'string', default: '6' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-compare-embedded') },
    output: { type: 'string', default: resultsDirectory },
  },
});
if (values.baseline === undefined) throw new Error('--baseline must name a built checkout');
const { kind } = values;
if (kind !== 'plain' && kind !== 'shared' && kind !== 'cluster')
  throw new Error('--kind must be plain, shared or cluster');
if (!/^\d+$/.test(values.values)) throw new Error('--values must be one size in bytes');

const turnMs = 100;
const warmUpMs = 2_000;

const setups = [values.baseline, root].map((checkout, i): CallerOptions => {
  const library = resolve(checkout, 'packages', 'quorate', 'dist', 'index.js');
  if (!existsSync(library)) throw new Error(`${checkout} is not a built checkout; run "npm run setup" there`);
  const dataDir = join(values.directory, String(i));
  const cluster = kind === 'cluster' ? { peerPort: 24_930 + i } : {};
  const valueBytes = Number(values.values);
  return { store: 'quorate', library, dataDir, shared: kind === 'shared', ...cluster, valueBytes };
});

/** Returns the totals of the baseline and of this checkout. */
async function measureRound(load: Omit<Turn, 'durationMs'>): Promise<TurnResult[]> {
  rmSync(values.directory, { recursive: true, force: true });
  const callers = setups.map((setup) => new Caller(setup));
  try {
    for (const caller of callers) await caller.run({ ...load, durationMs: warmUpMs });
    const totals = callers.map(() => ({ calls: 0, elapsedMs: 0, cpuMicros: 0 }));
    for (let turn = 0; turn * turnMs < Number(values.seconds) * 1_000; turn++) {
      for (const at of turn % 2 === 0 ? [0, 1] : [1, 0]) {
        const result = await callers[at]!.run({ ...load, durationMs: turnMs });
        for (const field of ['calls', 'elapsedMs', 'cpuMicros'] as const) totals[at]![field] += result[field];
      }
    }
    return totals;
  } finally {
    await Promise.all(callers.map((caller) => caller.kill()));
    rmSync(values.directory, { recursive: true, force: true });
  }
}

/** Summarizes one figure. The host's speed varies, so only values of one round are compared. */
function summarize(rounds: readonly TurnResult[][], figure: (result: TurnResult) => number) {
  const pairs = rounds.map((totals) => totals.map(figure));
  const ratios = pairs.map(([baseline, own]) => own! / baseline!);
  const [baseline, own] = [0, 1].map((at) => median(pairs.map((pair) => pair[at]!)));
  return { baseline: baseline!, own: own!, ratio: median(ratios), interval: medianInterval(ratios) };
}

const rows = [];
for (const operation of values.operations.split(',')) {
  if (operation !== 'put' && operation !== 'get') throw new Error(`unknown operation ${operation}; use put or get`);
  for (const callers of values.callers.split(',').map(Number)) {
    const rounds: TurnResult[][] = [];
    while (rounds.length < Number(values.rounds)) rounds.push(await measureRound({ operation, callers }));
    const rate = summarize(rounds, ({ calls, elapsedMs }) => (1_000 * calls) / elapsedMs);
    rows.push({ operation, callers, rate, cpu: summarize(rounds, ({ calls, cpuMicros }) => cpuMicros / calls) });
  }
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
const file = writeResults(values.output, { kind, rows });
process.stdout.write(`Paired values read this checkout / baseline.\n\n${table}\n\nwritten to ${file}\n`);
