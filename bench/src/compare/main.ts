/**
 * Compares this checkout with other built checkouts, in alternating turns. It measures every
 * combination of the listed values and prints medians over the rounds.
 *
 *   git worktree add ../baseline COMMIT && (cd ../baseline && npm run setup)
 *   npm run bench -- compare --baseline ../baseline [--kind kvd] [--operations put,range]
 *     [--callers 100,1000] [--values 256] [--seconds 4] [--rounds 3] [--directory DIR] [--output DIR]
 *
 * Repeat --baseline to compare several checkouts. Ratios are relative to the first. --seconds is per
 * build, load and round. On a busy host, only the CPU ratio is meaningful.
 *
 * --kind kvd takes the operations of `load`, and these of its options:
 *     [--members 3] [--over leader] [--watchers 0] [--client go] [--tls] [--cold]
 *
 * The other kinds are one embedded member: plain, thread, shared, or cluster, whose writes have request
 * IDs. They take the operations of `one-member` (default: put,get). --kv-get bypasses the read cache.
 *     [--keys 10000] [--warm-up 2] [--kv-get]
 */
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { choose, millisOf, positiveInteger } from '../common/choose.ts';
import { resultsDirectory, root, writeResults } from '../common/results.ts';
import { generatorOf } from '../generator/go-generator.ts';
import { basePorts, combineLoads, compareNewServers } from '../load/side-by-side.ts';
import { operationNames } from '../one-member/operations.ts';
import { compareEmbedded } from './embedded.ts';
import { type Comparison, formatComparisons } from './report.ts';

const serverOptions = {
  members: { type: 'string', default: '3' },
  over: { type: 'string', default: 'leader' },
  watchers: { type: 'string', default: '0' },
  client: { type: 'string', default: 'own' },
  tls: { type: 'boolean', default: false },
  cold: { type: 'boolean', default: false },
} as const;
const embeddedOptions = {
  keys: { type: 'string', default: '10000' },
  'warm-up': { type: 'string', default: '2' },
  'kv-get': { type: 'boolean', default: false },
} as const;
const { values, tokens } = parseArgs({
  tokens: true,
  options: {
    baseline: { type: 'string', multiple: true, default: [] },
    kind: { type: 'string', default: 'kvd' },
    operations: { type: 'string' },
    callers: { type: 'string', default: '100,1000' },
    values: { type: 'string', default: '256' },
    seconds: { type: 'string', default: '4' },
    rounds: { type: 'string', default: '3' },
    directory: { type: 'string', default: tmpdir() },
    output: { type: 'string', default: resultsDirectory },
    ...serverOptions,
    ...embeddedOptions,
  },
});
const { kind } = values;
if (!['kvd', 'plain', 'thread', 'shared', 'cluster'].includes(kind))
  throw new Error('--kind must be kvd, plain, thread, shared or cluster');
for (const token of tokens) {
  if (token.kind === 'option' && token.name in (kind === 'kvd' ? embeddedOptions : serverOptions))
    throw new Error(`--${token.name} does not apply to --kind ${kind}`);
}
if (values.baseline.length === 0) throw new Error('--baseline must name a built checkout');
const checkouts = [...values.baseline, root];
const unbuilt = checkouts.find((checkout) => !existsSync(join(checkout, 'packages', 'kvd', 'dist')));
if (unbuilt !== undefined) throw new Error(`${unbuilt} is not a built checkout; run "npm run setup" there`);
const rounds = positiveInteger('--rounds', values.rounds);

mkdirSync(values.directory, { recursive: true });
const directory = mkdtempSync(join(values.directory, 'quorate-bench-compare-'));
try {
  const rows = await (kind === 'kvd' ? measureServers() : measureEmbedded());
  const table = formatComparisons([...values.baseline, 'this checkout'], rows);
  process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { options: values, rows })}\n`);
} finally {
  rmSync(directory, { recursive: true, force: true });
}

async function measureServers(): Promise<Comparison[]> {
  const builds = checkouts.map((checkout, i) => {
    const program = resolve(checkout, 'packages', 'kvd', 'bin', 'kvd.js');
    return { kind: 'kvd', port: basePorts.kvd + 10 * i, program } as const;
  });
  if (values.watchers.includes(',')) throw new Error('--watchers must be one number');
  const loads = combineLoads({ ...values, operations: values.operations ?? 'put,range' });
  const schedule = { rounds, seconds: positiveInteger('--seconds', values.seconds), isCold: values.cold };
  const settings = { ...schedule, directory, withTls: values.tls, generator: generatorOf(values.client) };
  const samples = await compareNewServers(builds, { members: Number(values.members), loads }, settings);
  return samples.map((results, i) => ({ load: loads[i]!, results }));
}

async function measureEmbedded(): Promise<Comparison[]> {
  const setups = checkouts.map((checkout, i) => ({
    store: 'quorate' as const,
    library: resolve(checkout, 'dist', 'quorate.js'),
    dataDir: join(directory, String(i)),
    shared: kind === 'shared',
    thread: kind === 'thread',
    ...(kind === 'cluster' ? { peerPort: 24_930 + i } : {}),
    usesKvGet: values['kv-get'],
    keyCount: positiveInteger('--keys', values.keys),
    valueBytes: positiveInteger('--values', values.values),
  }));
  const settings = {
    rounds,
    callerCounts: values.callers.split(',').map((callers) => positiveInteger('--callers', callers)),
    durationMs: millisOf('--seconds', values.seconds),
    warmUpMs: millisOf('--warm-up', values['warm-up']),
  };
  const comparisons: Comparison[] = [];
  for (const operation of choose('operation', values.operations ?? 'put,get', operationNames))
    comparisons.push(...(await compareEmbedded(setups, operation, settings)));
  return comparisons;
}
