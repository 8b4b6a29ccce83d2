/**
 * Measures whole-store operations on a very large store: startup after its values were overwritten,
 * adding a member under write load, and backup and restore. It fills one member once and runs the
 * selected steps in that order.
 *
 *   npm run bench -- large-store [--store-mb 15000] [--steps starts,join,backups] [--only kvd]
 *     [--value-bytes 10000]   maximum value size; the minimum is half of it
 *     [--overwrites 1]        full overwrites before the restarts, with a compaction after each half
 *     [--mb-per-second 10]    write rate while the new member receives the snapshot
 *     [--new-member DIR]      data directory of the new member, ideally on a separate disk
 *     [--rounds 1]            number of restores with each tool
 *     [--reuse]               reuse the data from a run with KEEP=1
 *
 * It needs three times the store's size under --directory, and deletes its data afterward.
 */
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join as pathOf } from 'node:path';
import { parseArgs } from 'node:util';
import { Client } from '@quorate/client';
import { untilHealthy } from './cluster-state.ts';
import { backUpAndRestore } from './large/backups.ts';
import { join } from './large/join.ts';
import { startAfter } from './large/starts.ts';
import { type StoredValues, scattered, valuesOf } from './large/values.ts';
import { nameOf, type RestartableMember, startTrio } from './restartable-cluster.ts';
import type { Kind } from './servers.ts';
import { serversToCompare } from './side-by-side.ts';
import { writeRows } from './steady-writers.ts';

const { values } = parseArgs({
  options: {
    'store-mb': { type: 'string', default: '15000' },
    'value-bytes': { type: 'string', default: '10000' },
    steps: { type: 'string', default: 'starts,join,backups' },
    overwrites: { type: 'string', default: '1' },
    'mb-per-second': { type: 'string', default: '10' },
    'new-member': { type: 'string' },
    rounds: { type: 'string', default: '1' },
    only: { type: 'string' },
    program: { type: 'string' },
    flags: { type: 'string', default: '' },
    reuse: { type: 'boolean', default: false },
    directory: { type: 'string', default: pathOf(tmpdir(), 'quorate-bench-large-store') },
  },
});
const steps = values.steps.split(',');
const basePort = 26_590;

function print(line: object): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}

/** Overwrites half of the values, scattered across the store, and compacts the old versions. */
async function overwriteHalf(client: Client, stored: StoredValues, isFirst: boolean): Promise<void> {
  const half = Math.floor(stored.count / 2);
  await writeRows(client, isFirst ? scattered(stored, 0, half) : scattered(stored, half, stored.count));
  const { header } = await client.kv.get('store/');
  await client.kv.compact(Number(header!.revision), { physical: true }, { timeoutMs: 1_800_000 });
}

async function measureStarts(
  client: Client,
  member: RestartableMember,
  kind: Kind,
  file: string,
  stored: StoredValues,
) {
  const startedMs = performance.now();
  for (let i = 0; i < 2 * Number(values.overwrites); i++) await overwriteHalf(client, stored, i % 2 === 0);
  print({ kind, overwrites: values.overwrites, tookS: Math.round((performance.now() - startedMs) / 1_000) });
  print({ kind, ...(await startAfter('SIGTERM', member)) });
  print({ kind, ...(await startAfter('SIGKILL', member)) });
  print({ kind, ...(await startAfter('SIGTERM', member, file)) });
}

async function measure(kind: Kind): Promise<void> {
  const directory = pathOf(values.directory, kind);
  const flags = values.flags.split(' ').filter((flag) => flag !== '');
  const cluster = { kind, directory, port: basePort, flags, program: values.program, keepsData: values.reuse };
  const [member] = startTrio(cluster, 1) as [RestartableMember];
  const client = new Client({ endpoints: [member.endpoint] });
  const stored = valuesOf(Number(values['store-mb']) * 1e6, Number(values['value-bytes']));
  const dataDirectory = pathOf(directory, nameOf(0));
  const file = kind === 'kvd' ? pathOf(dataDirectory, 'db') : pathOf(dataDirectory, 'member', 'snap', 'db');
  try {
    await untilHealthy(member);
    const startedMs = performance.now();
    if (!values.reuse) await writeRows(client, stored);
    print({ kind, storeMb: values['store-mb'], filledS: Math.round((performance.now() - startedMs) / 1_000) });
    if (steps.includes('starts')) await measureStarts(client, member, kind, file, stored);
    if (steps.includes('join')) {
      const newMember = { ...cluster, directory: values['new-member'] ?? directory };
      print({ kind, ...(await join(client, member, newMember, stored, Number(values['mb-per-second']))) });
      rmSync(pathOf(newMember.directory, nameOf(1)), { recursive: true });
    }
    if (steps.includes('backups')) {
      const options = { directory, dataDirectory, rounds: Number(values.rounds) };
      for await (const step of backUpAndRestore(member, options)) print({ kind, ...step });
    }
  } finally {
    client.close();
    await member.kill();
    if (process.env['KEEP'] === undefined) rmSync(directory, { recursive: true, force: true });
  }
}

for (const kind of serversToCompare(values.only)) await measure(kind);
process.exit(0);
