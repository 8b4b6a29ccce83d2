/**
 * Measures the memory of one member when it is empty, and with many watches, leases or keys. With
 * the keys, it also measures disk space, and startup time after SIGKILL and after a clean shutdown.
 *
 *   npm run bench -- memory [--keys 1000000] [--watches 10000] [--leases 100000] [--value-bytes 256]
 *     [--only kvd] [--directory DIR] [--output DIR]
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { diskBytesOf, memoryOf } from '../common/processes.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { Connection } from '../generator/connection.ts';
import { fill } from '../generator/fill.ts';
import { grantLeases } from '../generator/leases.ts';
import { openWatchers } from '../generator/watchers.ts';
import { serversToCompare } from '../load/side-by-side.ts';
import { withCluster } from '../servers/cluster.ts';
import type { Member } from '../servers/member.ts';
import type { Kind } from '../servers/programs.ts';
import { formatMemory, type MemoryRow } from './report.ts';

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '1000000' },
    watches: { type: 'string', default: '10000' },
    leases: { type: 'string', default: '100000' },
    'value-bytes': { type: 'string', default: '256' },
    only: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-memory') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const sizes = { keys: Number(values.keys), watches: Number(values.watches), leases: Number(values.leases) };
/** A process keeps releasing memory for several seconds after a burst of work. */
const settleMs = 5_000;
const putsPerTxn = 10;
const port = 25_890;

const rows: MemoryRow[] = [];
for (const kind of serversToCompare(values.only)) {
  const watches = await withNewMember(kind, measureWatches);
  const leases = await withNewMember(kind, measureLeases);
  rows.push({ kind, sizes, ...watches, ...leases, ...(await withNewMember(kind, measureKeys)) });
}
process.stdout.write(`${formatMemory(rows)}\n\nwritten to ${writeResults(values.output, { rows })}\n`);

function withNewMember<Result>(kind: Kind, measure: (member: Member) => Promise<Result>): Promise<Result> {
  return withCluster({ kind, directory: join(values.directory, kind), port }, ({ members }) => measure(members[0]!));
}

async function measureWatches(member: Member): Promise<Pick<MemoryRow, 'emptyBytes' | 'watchesBytes'>> {
  const emptyBytes = memoryOf(member.pid).resident;
  const watchers = await openWatchers({ endpoint: member.endpoint, count: sizes.watches, keyOf: (i) => `idle/${i}` });
  const watchesBytes = memoryOf(member.pid).resident;
  watchers.close();
  return { emptyBytes, watchesBytes };
}

async function measureLeases(member: Member): Promise<Pick<MemoryRow, 'leasesBytes'>> {
  const connection = await Connection.open(member.endpoint);
  await grantLeases([connection], { count: sizes.leases, ttl: 3_600 });
  connection.close();
  return { leasesBytes: memoryOf(member.pid).resident };
}

async function measureKeys(
  member: Member,
): Promise<Pick<MemoryRow, 'loadedBytes' | 'diskBytes' | 'killedStartMs' | 'cleanStartMs' | 'restartedBytes'>> {
  const valueBytes = Number(values['value-bytes']);
  await fill({ endpoint: member.endpoint, from: 0, to: sizes.keys, valueBytes, putsPerTxn });
  const loadedBytes = memoryOf(member.pid).resident;
  await sleep(settleMs);
  const diskBytes = diskBytesOf(member.dataDir);
  await member.kill('SIGKILL');
  const killedStartMs = await member.start();
  await member.kill('SIGTERM');
  const cleanStartMs = await member.start();
  await sleep(settleMs);
  return { loadedBytes, diskBytes, killedStartMs, cleanStartMs, restartedBytes: memoryOf(member.pid).resident };
}
