/**
 * The default benchmark. kvd and, if installed, etcd alternate under the same workload on the same
 * disk. It measures every combination of the listed values, prints medians and ratios, and saves
 * them as JSON.
 *
 *   npm run bench -- [--members 1,3] [--operations put,range] [--callers 1,100,1000] [--over leader]
 *     [--values 256] [--watchers 0] [--seconds 4] [--rounds 3] [--only kvd] [--users] [--tls] [--cold]
 *     [--client go] [--directory DIR] [--output DIR]
 *
 *   --operations  put, range (linearizable), serializable-range, txn-write (compare, put and read one
 *                 key), txn-mixed (80% only compare and read) and kubernetes; with `--client go` also
 *                 watch, stm-lock, compare-and-put, get-and-swap and pages; see docs/internals/benchmarks.md
 *   --callers     concurrent requests, ten per connection
 *   --over        connects to the `leader`, to one `follower`, or evenly to `all` members
 *   --values      value size in bytes
 *   --watchers    idle watches on other keys; for kubernetes and watch, watches that receive the changes
 *   --seconds     measured time per server and workload, after the warm-up
 *   --rounds      repetitions on new servers; single-caller puts vary most and get two more
 *   --users       enables authentication
 *   --tls         uses mutual TLS for clients and peers
 *   --cold        starts new servers for each workload, and skips the warm-up
 *   --client go   generates the load with etcd's Go client; needs Go 1.26, which downloads the client
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { generatorOf } from '../generator/go-generator.ts';
import type { Kind } from '../servers/programs.ts';
import { formatTable, type Row, summarize } from './report.ts';
import { combineLoads, type Load, measurePlan, type Sample, serversToCompare } from './side-by-side.ts';

const { values } = parseArgs({
  options: {
    members: { type: 'string', default: '1,3' },
    operations: { type: 'string', default: 'put,range' },
    callers: { type: 'string', default: '1,100,1000' },
    over: { type: 'string', default: 'leader' },
    values: { type: 'string', default: '256' },
    watchers: { type: 'string', default: '0' },
    seconds: { type: 'string', default: '4' },
    rounds: { type: 'string', default: '3' },
    only: { type: 'string' },
    users: { type: 'boolean', default: false },
    tls: { type: 'boolean', default: false },
    cold: { type: 'boolean', default: false },
    client: { type: 'string', default: 'own' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench') },
    output: { type: 'string', default: resultsDirectory },
  },
});

function loads(members: number): Load[] {
  // With one member, connecting to all members is the same as connecting to the leader.
  return combineLoads(members === 1 ? { ...values, over: 'leader' } : values);
}

const settings = {
  kinds: serversToCompare(values.only),
  rounds: Number(values.rounds),
  seconds: Number(values.seconds),
  directory: values.directory,
  withUsers: values.users,
  withTls: values.tls,
  isCold: values.cold,
  generator: generatorOf(values.client),
};
const versions = new Map<Kind, string>();
const samples: Sample[] = [];
for (const members of values.members.split(',').map(Number)) {
  samples.push(...(await measurePlan({ members, loads: loads(members) }, settings, versions)));
}
const rows: Row[] = summarize(samples);
const names = [...versions].map(([kind, version]) => `${kind}: ${version}`).join('\n');
process.stdout.write(`${names}\n\n${formatTable(rows)}\n`);
const file = writeResults(values.output, { versions: Object.fromEntries(versions), rows, samples });
process.stdout.write(`\nwritten to ${file}\n`);
