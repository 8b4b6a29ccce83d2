/**
 * Measures the wakeups and CPU time of an idle standalone member, embedded with and without
 * `thread`, and of a Node.js process without a member. The three run concurrently. It needs Linux.
 *
 *   npm run bench -- idle [--seconds 30] [--warm-up 90] [--only node,embedded,thread]
 *     [--directory DIR] [--output DIR]
 *
 * A wakeup is a voluntary context switch of any thread. Unlike the CPU time, their number hardly
 * depends on the host's load. The warm-up excludes most of V8's compilation after startup.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { choose } from '../common/choose.ts';
import { groupBy, markdownTable } from '../common/report.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';

export type Setup = (typeof setups)[number];

/** The counters of one thread: totals since it started, or rates per second. */
interface ThreadUsage {
  readonly id: string;
  readonly name: string;
  readonly wakeups: number;
  readonly cpuMs: number;
}

interface IdleRow {
  readonly setup: Setup;
  /** Rates per second. */
  readonly threads: readonly ThreadUsage[];
}

const setups = ['node', 'embedded', 'thread'] as const;

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '30' },
    'warm-up': { type: 'string', default: '90' },
    only: { type: 'string', default: setups.join(',') },
    directory: { type: 'string', default: tmpdir() },
    output: { type: 'string', default: resultsDirectory },
  },
});
const seconds = Number(values.seconds);
const warmUpSeconds = Number(values['warm-up']);
if (!(seconds > 0 && warmUpSeconds >= 0)) throw new Error('--seconds must be positive, and --warm-up at least 0');

const rows = await Promise.all(choose('setup', values.only, setups).map(measure));
const table = markdownTable(['setup', 'wakeups/s', 'CPU (% of one core)', 'wakeups/s by thread'], rows.map(cellsOf));
process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { seconds, rows })}\n`);

async function measure(setup: Setup): Promise<IdleRow> {
  mkdirSync(values.directory, { recursive: true });
  const directory = mkdtempSync(join(values.directory, 'quorate-bench-idle-'));
  const child = fork(new URL('application.js', import.meta.url), [setup, directory]);
  const exited = once(child, 'exit');
  const failed = exited.then(([code, signal]) => {
    throw new Error(`the application exited with ${code ?? signal}`);
  });
  try {
    await Promise.race([once(child, 'message'), failed]);
    return { setup, threads: await Promise.race([ratesOf(child.pid!), failed]) };
  } finally {
    child.kill('SIGKILL');
    await exited;
    rmSync(directory, { recursive: true, force: true });
  }
}

async function ratesOf(pid: number): Promise<ThreadUsage[]> {
  await sleep(warmUpSeconds * 1_000);
  const before = threadsOf(pid);
  await sleep(seconds * 1_000);
  return threadsOf(pid).map((thread) => {
    const { wakeups, cpuMs } = before.find(({ id }) => id === thread.id) ?? { wakeups: 0, cpuMs: 0 };
    return { ...thread, wakeups: (thread.wakeups - wakeups) / seconds, cpuMs: (thread.cpuMs - cpuMs) / seconds };
  });
}

/** Reads the CPU time from `schedstat`, because `stat` has a resolution of only 10 ms. */
function threadsOf(pid: number): ThreadUsage[] {
  return readdirSync(`/proc/${pid}/task`).map((id) => {
    const read = (file: string): string => readFileSync(`/proc/${pid}/task/${id}/${file}`, 'latin1');
    return {
      id,
      name: Number(id) === pid ? 'main' : read('comm').trim(),
      wakeups: Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(read('status'))![1]),
      cpuMs: Number.parseInt(read('schedstat'), 10) / 1e6,
    };
  });
}

function cellsOf({ setup, threads }: IdleRow): string[] {
  const sum = (group: readonly ThreadUsage[], field: 'wakeups' | 'cpuMs'): number =>
    group.reduce((total, thread) => total + thread[field], 0);
  const woken = threads.filter(({ wakeups }) => wakeups > 0);
  const byName = [...groupBy(woken, ({ name }) => name)].map(
    ([name, group]) => `${name} ${sum(group, 'wakeups').toFixed(1)}`,
  );
  return [setup, sum(threads, 'wakeups').toFixed(1), (sum(threads, 'cpuMs') / 10).toFixed(2), byName.join(', ')];
}
