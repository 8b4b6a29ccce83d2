/**
 * Measures how much CPU other processes used during a benchmark. Servers that take turns see
 * different interference, so ratios from a busy host are meaningless.
 */
import { readFileSync } from 'node:fs';

/**
 * A run is invalid above this fraction. The kernel itself uses some CPU for disk and network I/O.
 */
export const othersShareMax = 0.1;

/** Clock ticks since boot, summed over all CPUs. */
export interface Ticks {
  readonly all: number;
  /** Ticks spent running processes. */
  readonly busy: number;
  /** The part of `busy` used by this process and its exited descendants. */
  readonly own: number;
}

/** Parses the contents of /proc/stat and /proc/self/stat; see proc(5). */
export function ticksOf(machine: string, self: string): Ticks {
  const [user, nice, system, idle, ioWait, , , steal = 0] = machine
    .split('\n')[0]!
    .trim()
    .split(/\s+/)
    .slice(1)
    .map(Number);
  const busy = user! + nice! + system! + steal;
  // The command name in parentheses can contain spaces.
  const fields = self.slice(self.lastIndexOf(')') + 2).split(' ');
  const own = fields.slice(11, 15).reduce((sum, text) => sum + Number(text), 0);
  return { all: busy + idle! + ioWait!, busy, own };
}

/** Returns the fraction of total CPU time that other processes used between two readings. */
export function othersShare(before: Ticks, after: Ticks): number {
  const others = after.busy - before.busy - (after.own - before.own);
  return Math.max(0, others) / Math.max(1, after.all - before.all);
}

/** Takes a reading. Child processes count as our own only after they have exited. */
export function readTicks(): Ticks {
  return ticksOf(readFileSync('/proc/stat', 'utf8'), readFileSync('/proc/self/stat', 'utf8'));
}
