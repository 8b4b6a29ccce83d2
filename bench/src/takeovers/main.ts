/**
 * Replaces the owner of a large shared directory under writes, with default settings, and exits with
 * code 1 if that fails a call, or loses a lock or a job.
 *
 *   npm run bench -- takeovers [--rounds 10] [--records 500000] [--rate 400] [--seconds 2]
 *     [--directory DIR] [--output DIR]
 *
 * The store is a collection with five indexes, and needs 1.5 GB of disk space. It is built unless
 * --directory has one. In each round, a second process holds a lock and a job, and makes --rate
 * updates per second. After --seconds, the owner closes the directory (a handover) or is killed (a
 * takeover). Each kind has --rounds rounds. The outage is the longest call of a round.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { open } from 'quorate';
import { positiveInteger } from '../common/choose.ts';
import { count, seconds } from '../common/format.ts';
import { markdownTable, median } from '../common/report.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';
import type { ApplicationSettings, Tally } from './application.ts';
import { writeIssues } from './issues.ts';

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '10' },
    records: { type: 'string', default: '500000' },
    rate: { type: 'string', default: '400' },
    seconds: { type: 'string', default: '2' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-takeovers') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const settings: ApplicationSettings = {
  dataDir: values.directory,
  recordCount: positiveInteger('--records', values.records),
  updatesPerSecond: positiveInteger('--rate', values.rate),
};
const roundCount = positiveInteger('--rounds', values.rounds);
const loadMs = 1_000 * positiveInteger('--seconds', values.seconds);
const kinds = ['handover', 'takeover'] as const;

if (!existsSync(join(settings.dataDir, 'db'))) {
  const db = await open({ dataDir: settings.dataDir });
  await writeIssues(db, settings.recordCount);
  await db.close();
}

const rows: (Tally & { readonly kind: string })[] = [];
let owner = await startApplication();
await report(owner);
for (let round = 0; round < roundCount; round++) {
  for (const kind of kinds) {
    const successor = await startApplication();
    await sleep(loadMs);
    if (kind === 'handover') owner.send('close');
    else owner.kill('SIGKILL');
    rows.push({ kind, ...(await report(successor)) });
    owner = successor;
  }
}
owner.send('close');
await once(owner, 'exit');

const table = markdownTable(
  ['kind', 'median outage', 'longest outage', 'updates', 'failed calls', 'lost locks', 'lost jobs'],
  kinds.map((kind) => {
    const column = (name: keyof Tally): number[] => rows.filter((row) => row.kind === kind).map((row) => row[name]);
    const totals = (['updates', 'failedCalls', 'lostLocks', 'lostJobs'] as const).map((name) =>
      count(column(name).reduce((sum, value) => sum + value)),
    );
    return [kind, seconds(median(column('longestCallMs'))), seconds(Math.max(...column('longestCallMs'))), ...totals];
  }),
);
process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { rows })}\n`);
if (rows.some((row) => row.failedCalls + row.lostLocks + row.lostJobs > 0)) process.exitCode = 1;

/** Resolves once the process holds its lock and its job. */
async function startApplication(): Promise<ChildProcess> {
  const child = fork(new URL('./application.js', import.meta.url), [JSON.stringify(settings)]);
  child.on('exit', (code) => {
    if (code !== null && code !== 0) throw new Error(`a process of the directory exited with code ${code}`);
  });
  await once(child, 'message');
  return child;
}

/** Resolves with the tally of a process once it has become the owner. */
async function report(child: ChildProcess): Promise<Tally> {
  child.send('report');
  const [tally] = await once(child, 'message');
  return tally as Tally;
}
