/**
 * A child process for long-running tests of an embedded member with default options. It updates
 * 1,000 keys continuously on a real disk, and advances the clock by five minutes whenever that
 * period's updates are durable.
 *
 * - `live DIRECTORY UPDATES MINUTES` prints one line per day, and the peak resource usage.
 * - `open DIRECTORY` prints the startup time and the number of stored updates.
 */
import { writeSync } from 'node:fs';
import { op, open, type Quorate } from '../index.ts';
import { AcceleratedHost } from './accelerated-host.ts';

const keys = Array.from({ length: 1_000 }, (_, i) => `counter/${i}`);
const value = 'x'.repeat(100);
const callers = 16;
const putsPerTxn = 50;
/** Minutes by which the clock advances in one step. */
const leapMinutes = 5;
const minuteMs = 60_000;
const minutesPerDay = 1_440;

/** Measurements by name, as described in test/support/embedded/embedded-long-run.ts. */
type Report = Readonly<Record<string, number>>;

async function live(dataDir: string, updates: number, minutes: number): Promise<Report> {
  const host = new AcceleratedHost();
  const db = await host.open({ dataDir });
  const startMs = performance.now();
  let [done, rejected, fileBytes] = [0, 0, 0];
  for (let minute = leapMinutes; minute <= minutes; minute += leapMinutes) {
    const goal = Math.round((updates * minute) / minutes);
    rejected += await update(db, done, goal);
    done = goal;
    await host.leap(leapMinutes * minuteMs);
    fileBytes = Math.max(fileBytes, host.fileBytes);
    if (minute % minutesPerDay === 0) print({ day: minute / minutesPerDay, ...report() });
  }
  await db.close();
  return report();

  function report(): Report {
    const residentBytes = process.resourceUsage().maxRSS * 1024;
    const updatesPerSecond = Math.round(done / ((performance.now() - startMs) / 1_000));
    return { updates: done, rejected, residentBytes, fileBytes, updatesPerSecond };
  }
}

/** Performs the updates [from, to), and returns how many were rejected. */
async function update(db: Quorate, from: number, to: number): Promise<number> {
  let next = from;
  let rejected = 0;
  const call = async (): Promise<void> => {
    while (next < to) {
      const first = next;
      next = Math.min(first + putsPerTxn, to);
      const success = Array.from({ length: next - first }, (_, i) => op.put(keys[(first + i) % keys.length]!, value));
      await db.kv.txn({ success }).catch(() => {
        rejected += success.length;
      });
    }
  };
  await Promise.all(Array.from({ length: callers }, call));
  return rejected;
}

async function reopen(dataDir: string): Promise<Report> {
  const startMs = performance.now();
  const before = process.cpuUsage();
  const db = await open({ dataDir });
  const openMs = performance.now() - startMs;
  const { user, system } = process.cpuUsage(before);
  const { kvs } = await db.kv.get('counter/', { prefix: true });
  await db.close();
  const updates = kvs.reduce((sum, { version }) => sum + version, 0);
  return { openMs, processorMs: (user + system) / 1_000, keys: kvs.length, updates };
}

function print(line: object): void {
  writeSync(1, `${JSON.stringify(line)}\n`);
}

const [what, directory, updates, minutes] = process.argv.slice(2);
print(what === 'live' ? await live(directory!, Number(updates), Number(minutes)) : await reopen(directory!));
