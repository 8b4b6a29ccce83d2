/**
 * Measures the RSS of one member under a light, steady load: embedded, embedded with `thread`, and
 * kvd with a client. The three run concurrently, because their speed is not measured.
 *
 *   npm run bench -- steady-memory [--seconds 180] [--only embedded,thread,kvd] [--idle]
 *     [--warm-up 0] [--directory DIR] [--output DIR]
 *
 * 50 times per second, an application adds a job, puts 500 bytes with a TTL into one of 10,000
 * keys, acquires a lock, calls a rate limiter and updates a counter. The history reaches its limit
 * after about two minutes. The result is the highest RSS in the last 10% of the run.
 *
 * V8 eventually grows an application's young generation to its maximum, which can take an hour.
 * The embedding applications therefore start at that size. kvd runs without Node.js flags.
 *
 * With --idle, the application makes only one put and has no flags, and the result is the wakeups and
 * the CPU time after the warm-up. A wakeup is a voluntary context switch of any thread; their number
 * hardly depends on the host's load. `--only node` is an idle process without a member.
 */
import { fork } from 'node:child_process';
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { choose } from '../common/choose.ts';
import { diskBytesOf, killAll, type Memory, memoryOf } from '../common/processes.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { Member } from '../servers/member.ts';
import type { StoreAddress } from './application.ts';
import { formatSteadyMemory, formatWakeups, type Setup, type SteadyMemoryRow, setups } from './report.ts';
import { type ThreadUsage, trackThreads } from './wakeups.ts';

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '180' },
    'warm-up': { type: 'string', default: '0' },
    idle: { type: 'boolean', default: false },
    only: { type: 'string', default: setups.join(',') },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-steady-memory') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const seconds = Number(values.seconds);
const warmUpSeconds = Number(values['warm-up']);
if (!(seconds > 0 && warmUpSeconds >= 0)) throw new Error('--seconds must be positive, and --warm-up at least 0');
const measuredShare = 0.1;
const port = 25_894;
/** V8 lowers this to its maximum, which depends on its version and on the host's memory. */
const fullYoungGeneration = '--min-semi-space-size=64';
/** At this load, it retains about as much history as an embedded member does by default. */
const retention = '--auto-compaction-retention=1m';

const selected = choose<Setup>('setup', values.only, values.idle ? ['node', ...setups] : setups);
const rows = await Promise.all(selected.map(measure));
const table = values.idle ? formatWakeups(rows) : formatSteadyMemory(rows);
process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { rows })}\n`);

async function measure(setup: Setup): Promise<SteadyMemoryRow> {
  const directory = join(values.directory, setup);
  rmSync(directory, { recursive: true, force: true });
  const kvd = setup === 'kvd' ? new Member({ kind: 'kvd', directory, port, flags: [retention] }) : undefined;
  try {
    await kvd?.start();
    const store = kvd ? { endpoint: kvd.endpoint } : { dataDir: directory, thread: setup === 'thread' };
    const { resident, anonymous, threads } = await runApplication(setup === 'node' ? null : store, kvd);
    const storeBytes = setup === 'node' ? 0 : diskBytesOf(directory, 'db');
    return { setup, seconds, residentBytes: resident, anonymousBytes: anonymous, storeBytes, threads };
  } finally {
    await kvd?.kill();
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Returns the usage of the process that holds the member. Rejects if the application fails. */
async function runApplication(
  store: StoreAddress | null,
  kvd: Member | undefined,
): Promise<Memory & { threads: ThreadUsage[] | undefined }> {
  const execArgv = kvd === undefined && !values.idle ? [fullYoungGeneration] : [];
  const program = new URL(values.idle ? 'idle-application.js' : 'application.js', import.meta.url);
  const child = fork(program, [JSON.stringify(store)], { execArgv });
  const pid = kvd?.pid ?? child.pid!;
  const sampleFor = async (count: number): Promise<Memory[]> => {
    const samples: Memory[] = [];
    while (samples.length < count) {
      await sleep(1_000);
      if (child.exitCode !== null || child.signalCode !== null)
        throw new Error(`the application exited with ${child.exitCode ?? child.signalCode}`);
      samples.push(memoryOf(pid));
    }
    return samples;
  };
  try {
    await sampleFor(warmUpSeconds);
    const readThreads = values.idle ? trackThreads(pid) : undefined;
    const last = (await sampleFor(seconds)).slice(-Math.ceil(seconds * measuredShare));
    return { ...last.reduce((a, b) => (b.resident > a.resident ? b : a)), threads: readThreads?.() };
  } finally {
    await killAll([child]);
  }
}
