import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { ManualClock, needs } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { type OperatingSystem, realSystem } from './operating-system.ts';
import { ProcessTree } from './process-tree.ts';

interface FakeProcess {
  readonly parent: number;
  readonly session: number;
  /** Default: its session. */
  readonly group?: number;
  readonly started?: number;
  readonly state?: string;
  readonly threadCount?: number;
  /** True if /proc omits it, as with `hidepid`. */
  readonly isHidden?: boolean;
}

/** A Linux host. `signals` omits SIGCONT. */
function hostWith(initial: Readonly<Record<number, FakeProcess>>) {
  const table = { ...initial };
  const signals: string[] = [];
  const clock = new ManualClock(0);
  const readFileSync = (path: string): string => {
    const pid = Number(path.split('/')[2]);
    if (table[pid]!.isHidden) throw new Error('ENOENT');
    const children = Object.keys(table).filter((child) => table[Number(child)]!.parent === pid);
    if (path.endsWith('/children')) return children.join(' ');
    const { parent, session, group = session, started = 1, state = 'S', threadCount = 1 } = table[pid]!;
    return `${pid} (a) b) ${state} ${parent} ${group} ${session}${' 0'.repeat(13)} ${threadCount} 0 ${started} 0`;
  };
  const kill = (pid: number, name: string): void => {
    if (pid < 0 && !Object.values(table).some(({ session, group = session }) => group === -pid))
      throw new Error('ESRCH');
    if (name !== 'SIGCONT') signals.push(`${name} ${pid}`);
  };
  const fs = { readdirSync: () => Object.keys(table), readFileSync };
  const os = { clock, fs, process: { platform: 'linux', kill } } as unknown as OperatingSystem;
  return { os, table, signals, clock };
}

test('terminates other sessions only after the main one is empty, and spares the reaper', () => {
  const { os, table, signals, clock } = hostWith({
    5: { parent: 1, session: 5 },
    10: { parent: 5, session: 10 },
    11: { parent: 10, session: 11 },
    13: { parent: 5, session: 12 },
    20: { parent: 1, session: 20 },
  });
  new ProcessTree(os, { pid: 10, reaper: 5 }).signal('SIGTERM');
  clock.advance(1_000);
  expect(signals).toEqual(['SIGTERM -10']);
  delete table[10];
  table[11] = { parent: 5, session: 11 };
  clock.advance(1_000);
  expect(signals).toEqual(['SIGTERM -10', 'SIGTERM -11', 'SIGTERM 13']);
});

test("signals no other process of the owner's session", () => {
  const { os, signals } = hostWith({ 2: { parent: 1, session: 2 }, 10: { parent: 2, session: 2 } });
  new ProcessTree(os, { pid: 10, session: 2 }).signal('SIGKILL');
  expect(signals).toEqual(['SIGKILL 10']);
});

test('signals the process group of a command that /proc hides, until it is empty', () => {
  const { os, table, signals } = hostWith({ 10: { parent: 1, session: 10, isHidden: true } });
  const tree = new ProcessTree(os, { pid: 10 });
  tree.signal('SIGTERM');
  delete table[10];
  tree.signal('SIGKILL');
  table[11] = { parent: 1, session: 10, isHidden: true };
  tree.signal('SIGKILL');
  expect(signals).toEqual(['SIGTERM -10']);
});

test("does not signal a shell's pipeline that has reused the ID of the command's group", () => {
  const { os, table, signals } = hostWith({ 10: { parent: 1, session: 10 } });
  const tree = new ProcessTree(os, { pid: 10 });
  delete table[10];
  table[11] = { parent: 7, session: 7, group: 10 };
  tree.signal('SIGTERM');
  expect(signals).toEqual([]);
});

test.each([
  ['its own', 10, -10],
  ["its owner's", 2, 10],
])('finds the hidden children of the reaper, for a command in %s session', (_, session, target) => {
  const { os, signals } = hostWith({
    5: { parent: 2, session: 5 },
    10: { parent: 5, session, isHidden: true },
    11: { parent: 5, session: 11, isHidden: true },
    20: { parent: 1, session: 20, isHidden: true },
  });
  const tree = new ProcessTree(os, { pid: 10, session, reaper: 5 });
  tree.signal('SIGTERM');
  tree.signal('SIGKILL');
  expect(signals).toEqual([`SIGTERM ${target}`, `SIGKILL ${target}`, 'SIGKILL 11']);
});

test('forgets a process that becomes a daemon before the stop', () => {
  const { os, table } = hostWith({ 11: { parent: 1, session: 10 } });
  const tree = new ProcessTree(os, { pid: 10 });
  expect(tree.isAlive()).toBe(true);
  table[11] = { parent: 1, session: 11 };
  expect(tree.isAlive()).toBe(false);
});

test('ignores a process that reuses the ID of the command and its session', () => {
  const { os, table, signals } = hostWith({ 10: { parent: 1, session: 10 } });
  const tree = new ProcessTree(os, { pid: 10 });
  table[10] = { parent: 1, session: 10, started: 2 };
  tree.signal('SIGKILL');
  expect([tree.isAlive(), signals]).toEqual([false, []]);
});

test.each([
  [1, false],
  [2, true],
])('a zombie with %d threads is alive: %s', (threadCount, isAlive) => {
  const { os } = hostWith({ 10: { parent: 1, session: 10, state: 'Z', threadCount } });
  expect(new ProcessTree(os, { pid: 10 }).isAlive()).toBe(isAlive);
});

test('finds descendants through ps on other systems', needs('ps', existsSync('/bin/ps')), async () => {
  const child = spawn('/bin/sh', ['-c', '(/bin/sleep 1000 & echo started; wait); read line']);
  await once(child.stdout, 'data');
  const os = { ...realSystem, process: { platform: 'darwin', kill: process.kill } } as OperatingSystem;
  new ProcessTree(os, { pid: child.pid, session: 0 }).signal('SIGTERM');
  // The output closes only when `sleep` has exited too.
  expect(await once(child, 'close')).toEqual([null, 'SIGTERM']);
});
