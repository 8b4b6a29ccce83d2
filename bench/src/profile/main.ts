/**
 * Profiles the main thread of each kvd member under load, and reports CPU time per operation by
 * package.
 *
 *   npm run bench -- profile [--members 3] [--operation put] [--callers 100] [--values 256]
 *     [--watchers 0] [--seconds 10] [--users] [--program path/to/another/bin/kvd.js]
 */
import type { Profiler } from 'node:inspector';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { LoadTask } from '../generator/generator.ts';
import { LoadProcess } from '../generator/load-process.ts';
import type { Operation } from '../generator/requests.ts';
import { basePorts, type Load, taskFor, warmUpMs } from '../load/side-by-side.ts';
import { Cluster } from '../servers/cluster.ts';
import { tokenOfUser } from '../servers/users.ts';
import { timeByComponent } from './cpu-shares.ts';

const { values } = parseArgs({
  options: {
    members: { type: 'string', default: '3' },
    operation: { type: 'string', default: 'put' },
    callers: { type: 'string', default: '100' },
    values: { type: 'string', default: '256' },
    watchers: { type: 'string', default: '0' },
    seconds: { type: 'string', default: '10' },
    users: { type: 'boolean', default: false },
    program: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench') },
  },
});

const load: Load = {
  operation: values.operation as Operation,
  callers: Number(values.callers),
  over: 'leader',
  valueBytes: Number(values.values),
  watchers: Number(values.watchers),
};
const server = await Cluster.start({
  kind: 'kvd',
  size: Number(values.members),
  directory: values.directory,
  port: basePorts.kvd,
  probe: new URL('../servers/cpu-probe.js', import.meta.url),
  program: values.program,
});
try {
  const token = values.users ? await tokenOfUser(server) : undefined;
  process.stdout.write(`${await profileUnder({ ...taskFor(server, load), token })}\n`);
} finally {
  await server.stop();
}

/** Profiles the server under load, and returns its throughput and CPU breakdown as text. */
async function profileUnder(task: LoadTask): Promise<string> {
  const generator = new LoadProcess(task);
  try {
    await generator.turn({ runInMs: warmUpMs, measuredMs: 0 });
    await server.queryProbes();
    const { count, perSecond } = await generator.turn({ runInMs: 0, measuredMs: Number(values.seconds) * 1000 });
    const profiles = await server.queryProbes<Profiler.Profile>();
    return `${perSecond.toFixed(0)} requests/s\n\n${table(profiles.map(timeByComponent), count)}`;
  } finally {
    generator.close();
  }
}

/** Formats a Markdown table with one row per component and one column per member, leader first. */
function table(members: readonly ReadonlyMap<string, number>[], operations: number): string {
  const total = (times: ReadonlyMap<string, number>): number =>
    [...times.values()].reduce((sum, time) => sum + time, 0);
  const sums = members.map(total);
  const components = [...new Set(members.flatMap((times) => [...times.keys()]))];
  components.sort((a, b) => (members[0]!.get(b) ?? 0) - (members[0]!.get(a) ?? 0));
  const cell = (time: number, sum: number): string =>
    `${(time / operations).toFixed(2)} µs, ${((100 * time) / sum).toFixed(0)} %`;
  const row = (name: string, cells: readonly string[]): string => `| ${[name, ...cells].join(' | ')} |`;
  return [
    row(
      'CPU per operation',
      members.map((_, i) => (i === 0 ? 'leader' : 'follower')),
    ),
    row(
      '---',
      members.map(() => '---'),
    ),
    ...components.map((component) =>
      row(
        component,
        members.map((times, i) => cell(times.get(component) ?? 0, sums[i]!)),
      ),
    ),
    row(
      'all',
      sums.map((sum) => cell(sum, sum)),
    ),
  ].join('\n');
}
