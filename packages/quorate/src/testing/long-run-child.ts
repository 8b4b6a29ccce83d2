/**
 * A child process for long-running tests of an embedded member with default options. It updates
 * 1,000 keys continuously on a real disk, and advances the clock by five minutes whenever that
 * period's updates are durable.
 *
 * - `live DIRECTORY UPDATES MINUTES` prints one line per day, and the peak resource usage.
 * - `open DIRECTORY` prints the startup time and the number of stored updates.
 */
import { writeSync } from 'node:fs';
import type { Backend } from '@quorate/backend';
import { type Clock, nextTurn, type Timer } from '@quorate/base';
import { nodeClock } from '@quorate/runtime';
import { op, type Quorate } from '../index.ts';
import { nodePlatform } from '../node-platform.ts';
import { open, openOn } from '../open.ts';
import type { Platform } from '../replicas/platform.ts';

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

/** The system clock with support for jumps, as after the host was suspended. */
class LeapClock implements Clock {
  readonly #pending = new Set<{ readonly atMs: number; readonly fire: () => void }>();
  #aheadMs = 0;

  nowMs(): number {
    return nodeClock.nowMs() + this.#aheadMs;
  }

  wallMs(): number {
    return nodeClock.wallMs() + this.#aheadMs;
  }

  after(delayMs: number, fn: () => void): Timer {
    const cancel = (): void => {
      timer.cancel();
      this.#pending.delete(pending);
    };
    const fire = (): void => {
      cancel();
      fn();
    };
    const pending = { atMs: this.nowMs() + delayMs, fire };
    const timer = nodeClock.after(delayMs, fire);
    this.#pending.add(pending);
    return { cancel };
  }

  soon(fn: () => void): void {
    nodeClock.soon(fn);
  }

  leap(ms: number): void {
    this.#aheadMs += ms;
    const nowMs = this.nowMs();
    const due = [...this.#pending].filter(({ atMs }) => atMs <= nowMs).sort((a, b) => a.atMs - b.atMs);
    for (const pending of due) if (this.#pending.has(pending)) pending.fire();
  }
}

async function live(dataDir: string, updates: number, minutes: number): Promise<Report> {
  const clock = new LeapClock();
  let backend: Backend | undefined;
  const adaptMember: Platform['adaptMember'] = ({ config, runtime }) => {
    const { backends } = runtime;
    const open: typeof backends.open = async (name, reading) => {
      backend = await backends.open(name, reading);
      return backend;
    };
    const exists = (name: string): Promise<boolean> => backends.exists(name);
    const replace = (from: string, to: string): Promise<void> => backends.replace(from, to);
    const remove = (name: string): Promise<void> => backends.remove(name);
    return { config, runtime: { ...runtime, clock, backends: { open, exists, replace, remove } } };
  };
  const db = await openOn({ ...nodePlatform, adaptMember }, { dataDir });
  const startMs = performance.now();
  let [done, rejected, fileBytes] = [0, 0, 0];
  for (let minute = leapMinutes; minute <= minutes; minute += leapMinutes) {
    const goal = Math.round((updates * minute) / minutes);
    rejected += await update(db, done, goal);
    done = goal;
    // Wait for the disk first, so that the jump does not make it look stalled.
    await backend!.commit().durable;
    await nextTurn(clock);
    clock.leap(leapMinutes * minuteMs);
    fileBytes = Math.max(fileBytes, backend!.sizeBytes());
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
