/**
 * Measures three members of kvd and of etcd in alternating turns, with etcd's Go client.
 *
 *   npm run bench -- go-client [--seconds 3] [--cold-rounds 3] [--tls] [--directory DIR] [--output DIR]
 *     [--loads put-leader,cold,put-follower,put-1000,get-1000,txn-1000,stm-lock,fan-out]
 *
 * Further loads are put-10, put-100, pages, swap, fan-out-99 and put-large. --seconds is the number of
 * one-second turns per server and load. --tls uses mTLS for clients and peers.
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { choose } from '../common/choose.ts';
import { medians } from '../common/report.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { generatorOf } from '../generator/go-generator.ts';
import { basePorts, compareNewServers } from '../load/side-by-side.ts';
import { formatGoClient, type GoClientRow, scenarios } from './report.ts';

const known = scenarios.map(({ name }) => name);
const { values } = parseArgs({
  options: {
    loads: { type: 'string', default: 'put-leader,cold,put-follower,put-1000,get-1000,txn-1000,stm-lock,fan-out' },
    tls: { type: 'boolean', default: false },
    seconds: { type: 'string', default: '3' },
    'cold-rounds': { type: 'string', default: '3' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench') },
    output: { type: 'string', default: resultsDirectory },
  },
});

const members = 3;
const coldSeconds = 2;
const names = choose('load', values.loads, known);
const contenders = (['kvd', 'etcd'] as const).map((kind) => ({ kind, port: basePorts[kind] }));
const common = { directory: values.directory, withTls: values.tls, generator: generatorOf('go') };

const rows: GoClientRow[] = [];
for (const isCold of [false, true]) {
  const selected = scenarios.filter((each) => names.includes(each.name) && (each.isCold ?? false) === isCold);
  if (selected.length === 0) continue;
  const loads = selected.map(({ load }) => load);
  const schedule = isCold
    ? { isCold, rounds: Number(values['cold-rounds']), seconds: coldSeconds }
    : { rounds: 1, seconds: Number(values.seconds) };
  const samples = await compareNewServers(contenders, { members, loads }, { ...common, ...schedule });
  for (const [i, { name }] of selected.entries()) {
    const [kvd, etcd] = samples[i]!.map((rounds) => {
      if (rounds.some(({ failures }) => failures > 0))
        throw new Error(`requests to ${rounds[0]!.kind} failed in ${name}`);
      return medians(rounds, ['perSecond', 'p99Ms'])!;
    });
    rows.push({ name, kvd: kvd!, etcd: etcd! });
  }
}
process.stdout.write(`${formatGoClient(rows)}\n\nwritten to ${writeResults(values.output, { rows })}\n`);
