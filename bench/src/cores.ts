/**
 * Measures the CPU time per operation of the busiest thread and the busiest member, for large lists
 * and for the workloads in etcd's documentation. From these it estimates throughput on hosts with
 * more cores. On a shared host, CPU time also varies less than throughput.
 *
 *   npm run bench -- cores [--seconds 4] [--rounds 3] [--only kvd]
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { type CoresFindings, type CoresRow, formatCores } from './cores-report.ts';
import { othersShare, readTicks } from './host-load.ts';
import { costOfList } from './list-cost.ts';
import { type Row, summarize } from './report.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { type Kind, startServer } from './servers.ts';
import { basePorts, type Load, measurePlan, serversToCompare } from './side-by-side.ts';
import type { Busiest } from './thread-times.ts';

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '4' },
    rounds: { type: 'string', default: '3' },
    only: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-cores') },
    output: { type: 'string', default: resultsDirectory },
  },
});

const usual = { callers: 1_000, valueBytes: 256, watchers: 0 } as const;
/** `documented` is the throughput that etcd's documentation reports for version 3.2. */
const loads: readonly (Load & { readonly name: string; readonly documented: number })[] = [
  { ...usual, operation: 'put', over: 'leader', name: 'puts to the leader of 3 members', documented: 44_341 },
  { ...usual, operation: 'put', over: 'all', name: 'puts to all 3 members', documented: 50_104 },
  { ...usual, operation: 'range', over: 'all', name: 'linearizable reads from all 3 members', documented: 141_578 },
];
const listed = { name: 'list', count: 1_000, valueBytes: 5_000 } as const;
const listing = { lists: 1_000, clients: 20 } as const;

async function measureLists(kinds: readonly Kind[]): Promise<CoresRow> {
  const figures: Partial<Record<Kind, Busiest>> = {};
  for (const kind of kinds) {
    const server = await startServer(kind, 1, join(values.directory, kind), basePorts[kind]);
    try {
      figures[kind] = await costOfList(server, listed, listing);
    } finally {
      await server.stop();
    }
  }
  return { load: 'lists of 1,000 keys of 5 KB, 20 clients, 1 member', figures };
}

function rowOf(row: Row): CoresRow {
  const { name, documented } = loads.find(({ operation, over }) => operation === row.operation && over === row.over)!;
  const figures = Object.entries(row.figures).map(([kind, found]) => [
    kind,
    { member: found.memberMicrosPerOperation! / 1e6, thread: found.threadMicrosPerOperation! / 1e6 },
  ]);
  return { load: name, documented, figures: Object.fromEntries(figures) as CoresRow['figures'] };
}

const kinds = serversToCompare(values.only);
const [rounds, seconds] = [Number(values.rounds), Number(values.seconds)];
const takenAt = new Date().toISOString();
const before = readTicks();
const versions = new Map<Kind, string>();
const samples = await measurePlan(
  { members: 3, loads },
  { kinds, rounds, seconds, directory: values.directory },
  versions,
);
const rows = [...summarize(samples).map(rowOf), await measureLists(kinds)];
const findings: CoresFindings = {
  takenAt,
  node: process.version,
  versions: Object.fromEntries(versions),
  seconds: seconds * rounds,
  othersShare: othersShare(before, readTicks()),
  rows,
};
process.stdout.write(`${formatCores(findings)}\n\nwritten to ${writeResults(values.output, findings)}\n`);
