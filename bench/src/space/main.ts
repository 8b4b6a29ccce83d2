/**
 * Measures the bytes that a value takes in the store, by value size, after puts and again after a
 * defragmentation. It counts pages in use, including 32-byte keys, and does not depend on timing.
 * The last row has mixed lifetimes: lasting values between updates of a few keys, after a compaction.
 *
 *   npm run bench -- space [--values 100,256,...] [--megabytes 4] [--only kvd] [--directory DIR]
 *     [--output DIR]
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Client, op } from 'quorate/client';
import { count, pair, times } from '../common/format.ts';
import { markdownTable } from '../common/report.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { fill, keyOf } from '../generator/fill.ts';
import { serversToCompare } from '../load/side-by-side.ts';
import { withCluster } from '../servers/cluster.ts';
import type { Member } from '../servers/member.ts';
import type { Kind } from '../servers/programs.ts';

/** Bytes per value. */
interface Space {
  readonly written: number;
  readonly defragmented: number;
}

interface Row {
  readonly valueBytes: number;
  readonly isMixed: boolean;
  readonly results: Partial<Record<Kind, Space>>;
}

const { values } = parseArgs({
  options: {
    values: { type: 'string', default: '100,256,400,700,1000,1500,1900,2100,4200,10000' },
    megabytes: { type: 'string', default: '4' },
    only: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-space') },
    output: { type: 'string', default: resultsDirectory },
  },
});
/** Limits the values in one transaction. */
const requestBytesMax = 60_000;
const port = 25_894;

const sizes = values.values.split(',').map(Number);
if (!sizes.every((size) => size >= 1 && size <= requestBytesMax)) {
  throw new Error(`--values must be between 1 and ${requestBytesMax}`);
}

const rows: Row[] = [];
const loads = [...sizes.map((valueBytes) => ({ valueBytes, isMixed: false })), { valueBytes: 300, isMixed: true }];
for (const { valueBytes, isMixed } of loads) {
  const results: Row['results'] = {};
  for (const kind of serversToCompare(values.only)) results[kind] = await measure(kind, valueBytes, isMixed);
  rows.push({ valueBytes, isMixed, results });
}
const head = ['value size', 'bytes per value, quorate / etcd', 'ratio', 'after defragmentation', 'ratio'];
const table = markdownTable(
  head,
  rows.map((row) => [
    `${count(row.valueBytes)}${row.isMixed ? ', mixed lifetimes' : ''}`,
    ...cells(row, 'written'),
    ...cells(row, 'defragmented'),
  ]),
);
process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { rows })}\n`);

function measure(kind: Kind, valueBytes: number, isMixed: boolean): Promise<Space> {
  const keys = Math.ceil((Number(values.megabytes) * 1e6) / valueBytes);
  const putsPerTxn = Math.min(10, Math.floor(requestBytesMax / valueBytes));
  return withCluster({ kind, directory: join(values.directory, kind), port }, async ({ members }) => {
    const member = members[0]!;
    if (isMixed) await fillMixed(member, keys, valueBytes);
    else await fill({ endpoint: member.endpoint, from: 0, to: keys, valueBytes, putsPerTxn });
    const written = (await bytesInUse(member)) / keys;
    await maintain(member, 'defragment');
    return { written, defragmented: (await bytesInUse(member)) / keys };
  });
}

/** Follows each lasting value with three updates of 500 bytes, and then compacts the updates away. */
async function fillMixed({ endpoint }: Member, keys: number, valueBytes: number): Promise<void> {
  const client = new Client({ endpoints: [endpoint] });
  const updates = [0, 1, 2].map((session) => op.put(`session/${session}`, Buffer.alloc(500, 's')));
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < keys) {
      const success = [op.put(keyOf(next++), Buffer.alloc(valueBytes, 'v')), ...updates];
      // Without retries, quorate stores no results, which would count as space.
      await client.rpc.kv.txn({ success }, { retry: 'never' });
    }
  };
  try {
    await Promise.all(Array.from({ length: 100 }, write));
    const { header } = await client.maintenance.status();
    await client.rpc.kv.compact({ revision: header!.revision, physical: true });
  } finally {
    client.close();
  }
}

async function bytesInUse(member: Member): Promise<number> {
  // Both servers commit their pending writes before they compute a hash.
  await maintain(member, 'hash');
  return Number((await maintain(member, 'status'))['dbSizeInUse']);
}

async function maintain(member: Member, method: string): Promise<Record<string, unknown>> {
  const response = await fetch(`http://${member.endpoint}/v3/maintenance/${method}`, { method: 'POST', body: '{}' });
  if (!response.ok) throw new Error(`${method} failed: ${await response.text()}`);
  return (await response.json()) as Record<string, unknown>;
}

function cells({ results }: Row, field: keyof Space): string[] {
  const { kvd, etcd } = results;
  return [pair(results, (space) => count(space[field])), kvd && etcd ? times(kvd[field] / etcd[field]) : '–'];
}
