/**
 * Measures the loads that applications commonly generate, on three members of kvd and of etcd in
 * alternating turns, with etcd's Go client. It prints each ratio next to its goal, and takes about
 * three and a half minutes.
 *
 *   npm run bench -- goals [--loads put-leader,watch] [--seconds 5] [--cold-rounds 3]
 *     [--directory DIR] [--output DIR]
 *
 * The loads are put-leader, put-follower, cold-leader, cold-follower, watch, stm-lock, fan-out,
 * put-100, memory and compare-and-put. Cold loads cover the first two seconds of new members.
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { formatGoals, type GoalRow, goals } from './goals-report.ts';
import { generatorOf } from './load/go-generator.ts';
import { median } from './report.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { basePorts, compareNewServers } from './side-by-side.ts';

const { values } = parseArgs({
  options: {
    loads: { type: 'string', default: goals.map(({ name }) => name).join() },
    seconds: { type: 'string', default: '5' },
    'cold-rounds': { type: 'string', default: '3' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench') },
    output: { type: 'string', default: resultsDirectory },
  },
});

const members = 3;
const coldSeconds = 2;
const names = values.loads.split(',');
const unknown = names.find((name) => !goals.some((goal) => goal.name === name));
if (unknown !== undefined) throw new Error(`unknown load "${unknown}"; see --help`);
const contenders = (['kvd', 'etcd'] as const).map((kind) => ({ kind, port: basePorts[kind] }));
const common = { directory: values.directory, generator: generatorOf('go') };

const rows: GoalRow[] = [];
for (const isCold of [false, true]) {
  const selected = goals.filter((goal) => names.includes(goal.name) && (goal.isCold ?? false) === isCold);
  if (selected.length === 0) continue;
  const loads = [...new Set(selected.map(({ load }) => load))];
  const schedule = isCold
    ? { isCold, rounds: Number(values['cold-rounds']), seconds: coldSeconds }
    : { rounds: 1, seconds: Number(values.seconds) };
  const samples = await compareNewServers(contenders, { members, loads }, { ...common, ...schedule });
  for (const { name, load, unit } of selected) {
    const [kvd, etcd] = samples[loads.indexOf(load)]!.map((rounds) => {
      if (rounds.some(({ failures }) => failures > 0))
        throw new Error(`requests to ${rounds[0]!.kind} failed in ${name}`);
      return median(
        rounds.map(({ perSecond, residentBytes }) =>
          unit === 'MB' ? residentBytes / members / 1e6 : perSecond * (unit === 'events/s' ? load.watchers : 1),
        ),
      );
    });
    rows.push({ name, kvd: kvd!, etcd: etcd! });
  }
}
process.stdout.write(`${formatGoals(rows)}\n\nwritten to ${writeResults(values.output, { rows })}\n`);
