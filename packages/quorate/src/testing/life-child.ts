/**
 * A process for tests of how an embedded member with default options ages: a thousand keys are
 * updated all the time. Time is virtual and the disk is real: five minutes pass at once when the
 * updates of that time are on the disk.
 *
 *   live DIRECTORY UPDATES MINUTES     prints a line for each day, and what the member took at most
 *   open DIRECTORY                     prints how long it takes to open it, and how many updates it remembers
 */
import { writeSync } from 'node:fs';
import type { Backend } from '@quorate/backend';
import { type Clock, nextTurn, type Timer } from '@quorate/base';
import { nodeClock } from '@quorate/runtime';
import { op, type Quorate } from '../index.ts';
import { open, openUntil } from '../quorate.ts';

const keys = Array.from({ length: 1_000 }, (_, i) => `counter/${i}`);
const value = 'x'.repeat(100);
const callers = 16;
const putsPerTxn = 50;
/** Minutes that pass at once. */
const leapMinutes = 5;
const minuteMs = 60_000;
const minutesPerDay = 1_440;

/** Figures by their names; test/support/embedded-life.ts tells what they are. */
type Report = Readonly<Record<string, number>>;

/** The machine's clock, which can be moved ahead at once, as after a machine was suspended. */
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
  const db = await openUntil({ dataDir }, new AbortController().signal, (usual) => {
    const { backends } = usual;
    const open: typeof backends.open = async (name, reading) => {
      backend = await backends.open(name, reading);
      return backend;
    };
    const exists = (name: string): Promise<boolean> => backends.exists(name);
    const replace = (from: string, to: string): Promise<void> => backends.replace(from, to);
    return { ...usual, clock, backends: { open, exists, replace, remove: (name) => backends.remove(name) } };
  });
  const startMs = performance.now();
  let [done, refused, fileBytes] = [0, 0, 0];
  for (let minute = leapMinutes; minute <= minutes; minute += leapMinutes) {
    const goal = Math.round((updates * minute) / minutes);
    refused += await update(db, done, goal);
    done = goal;
    // A disk that is at work must not seem to hang.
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
    return { updates: done, refused, residentBytes, fileBytes, updatesPerSecond };
  }
}

/** Makes the updates [from, to); returns how many were refused. */
async function update(db: Quorate, from: number, to: number): Promise<number> {
  let next = from;
  let refused = 0;
  const call = async (): Promise<void> => {
    while (next < to) {
      const first = next;
      next = Math.min(first + putsPerTxn, to);
      const success = Array.from({ length: next - first }, (_, i) => op.put(keys[(first + i) % keys.length]!, value));
      await db.kv.txn({ success }).catch(() => {
        refused += success.length;
      });
    }
  };
  await Promise.all(Array.from({ length: callers }, call));
  return refused;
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
