/**
 * Measures the slowest kind of startup, which has no saved index and reads every row. A member
 * starts this way if it is killed shortly after it has installed a snapshot.
 *
 *   npm run bench -- startup [--keys 1000000,10000000] [--value-bytes 256] [--rounds 3]
 *     [--baseline CHECKOUT] [--directory DIR] [--output DIR]
 *
 * The rows are written directly to the store, as a snapshot writes them. Startup lasts until
 * /health succeeds. --baseline alternates with the kvd of another built checkout. Results are
 * medians over the rounds. Ten million keys need 4 GB of disk space, and as much page cache.
 */
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { count, megabytes, seconds } from '../common/format.ts';
import { memoryOf } from '../common/processes.ts';
import { markdownTable, median } from '../common/report.ts';
import { resultsDirectory, root, writeResults } from '../common/results.ts';
import { Member } from '../servers/member.ts';
import { writeRows } from './write-rows.ts';

interface Startup {
  readonly wallMs: number;
  readonly cpuMs: number;
  readonly peakBytes: number;
}

interface StartupRow extends Startup {
  readonly checkout: string;
  readonly keys: number;
}

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '1000000,10000000' },
    'value-bytes': { type: 'string', default: '256' },
    rounds: { type: 'string', default: '3' },
    baseline: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-startup') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const checkouts = values.baseline === undefined ? [root] : [resolve(values.baseline), root];
const directory = join(values.directory, 'member');
const options = { kind: 'kvd', directory, port: 25_896 } as const;
const { dataDir } = new Member(options);

const rows: StartupRow[] = [];
for (const keys of values.keys.split(',')) rows.push(...(await measure(Number(keys))));
const table = markdownTable(
  ['build', 'keys', 'startup', 'CPU time', 'peak RSS (MB)'],
  rows.map(({ checkout, keys, wallMs, cpuMs, peakBytes }) => [
    checkout === root ? 'this checkout' : 'baseline',
    count(keys),
    seconds(wallMs),
    seconds(cpuMs),
    megabytes(peakBytes),
  ]),
);
process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { rows })}\n`);

async function measure(keys: number): Promise<StartupRow[]> {
  rmSync(directory, { recursive: true, force: true });
  try {
    // Creates the data directory.
    await startAndKill(checkouts[0]!);
    await writeRows(dataDir, { keys, valueBytes: Number(values['value-bytes']) });
    const startups = checkouts.map((): Startup[] => []);
    for (let round = 0; round < Number(values.rounds); round++) {
      for (const [i, checkout] of checkouts.entries()) startups[i]!.push(await startAndKill(checkout));
    }
    return checkouts.map((checkout, i) => {
      const of = (field: keyof Startup): number => median(startups[i]!.map((startup) => startup[field]));
      return { checkout, keys, wallMs: of('wallMs'), cpuMs: of('cpuMs'), peakBytes: of('peakBytes') };
    });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

async function startAndKill(checkout: string): Promise<Startup> {
  const program = join(checkout, 'packages', 'kvd', 'bin', 'kvd.js');
  const member = new Member({ ...options, program });
  rmSync(join(dataDir, 'db.index'), { force: true });
  try {
    const wallMs = await member.start();
    return { wallMs, cpuMs: member.usage().cpuSeconds * 1_000, peakBytes: memoryOf(member.pid).peak };
  } finally {
    await member.kill();
  }
}
