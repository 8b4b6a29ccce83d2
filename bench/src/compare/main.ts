/**
 * Compares the kvd of this checkout with that of other built checkouts, in alternating turns. It measures
 * every combination of the listed values and prints medians over the rounds.
 *
 *   git worktree add ../baseline COMMIT && (cd ../baseline && npm run setup)
 *   npm run bench -- compare --baseline ../baseline [--operations put,range] [--callers 100,1000]
 *     [--values 256] [--seconds 4] [--rounds 3] [--members 3] [--over leader] [--watchers 0] [--client go]
 *     [--tls] [--cold] [--directory DIR] [--output DIR]
 *
 * Repeat --baseline to compare several checkouts. Ratios are relative to the first. --seconds is per
 * build, load and round. The other options are those of `load`. On a busy host, only the CPU ratio is
 * meaningful. To compare embedded members, use `sweep --baseline`.
 */
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { positiveInteger } from '../common/choose.ts';
import { resultsDirectory, root, writeResults } from '../common/results.ts';
import { generatorOf } from '../generator/go-generator.ts';
import { basePorts, combineLoads, compareNewServers } from '../load/side-by-side.ts';
import { type Comparison, formatComparisons } from './report.ts';

const { values } = parseArgs({
  options: {
    baseline: { type: 'string', multiple: true, default: [] },
    operations: { type: 'string', default: 'put,range' },
    callers: { type: 'string', default: '100,1000' },
    values: { type: 'string', default: '256' },
    seconds: { type: 'string', default: '4' },
    rounds: { type: 'string', default: '3' },
    directory: { type: 'string', default: tmpdir() },
    output: { type: 'string', default: resultsDirectory },
    members: { type: 'string', default: '3' },
    over: { type: 'string', default: 'leader' },
    watchers: { type: 'string', default: '0' },
    client: { type: 'string', default: 'own' },
    tls: { type: 'boolean', default: false },
    cold: { type: 'boolean', default: false },
  },
});
if (values.baseline.length === 0) throw new Error('--baseline must name a built checkout');
const checkouts = [...values.baseline, root];
const unbuilt = checkouts.find((checkout) => !existsSync(join(checkout, 'packages', 'kvd', 'dist')));
if (unbuilt !== undefined) throw new Error(`${unbuilt} is not a built checkout; run "npm run setup" there`);
const rounds = positiveInteger('--rounds', values.rounds);

mkdirSync(values.directory, { recursive: true });
const directory = mkdtempSync(join(values.directory, 'quorate-bench-compare-'));
try {
  const rows = await measure();
  const table = formatComparisons([...values.baseline, 'this checkout'], rows);
  process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { options: values, rows })}\n`);
} finally {
  rmSync(directory, { recursive: true, force: true });
}

async function measure(): Promise<Comparison[]> {
  const builds = checkouts.map((checkout, i) => {
    const program = resolve(checkout, 'packages', 'kvd', 'bin', 'kvd.js');
    return { kind: 'kvd', port: basePorts.kvd + 10 * i, program } as const;
  });
  if (values.watchers.includes(',')) throw new Error('--watchers must be one number');
  const loads = combineLoads(values);
  const schedule = { rounds, seconds: positiveInteger('--seconds', values.seconds), isCold: values.cold };
  const settings = { ...schedule, directory, withTls: values.tls, generator: generatorOf(values.client) };
  const samples = await compareNewServers(builds, { members: Number(values.members), loads }, settings);
  return samples.map((results, i) => ({ load: loads[i]!, results }));
}
