/**
 * `kvctl standby run --watchdog` with a fake device, which simulates a reset by killing the host's
 * processes.
 */
import { mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { Client, StandbyAdmin } from 'quorate/client';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { calm, KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';
import { type ProgramStart, RunnerProcess, startsIn } from '../../support/standby/standby-runners.ts';
import { WatchdogPipe } from '../../support/standby/watchdog-pipe.ts';

const timeoutMs = 1_000;

let directory: string;
let cluster: KvdCluster;
let device: WatchdogPipe;
let resets = 0;
let onReset: () => void;
const runners = new Map<string, RunnerProcess>();
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-watchdog-'));
  cluster = await KvdCluster.start(1, calm);
  resets = 0;
  onReset = killHost;
  device = new WatchdogPipe(join(directory, 'device'), timeoutMs, reset);
  const client = new Client({ endpoints: cluster.endpoints });
  await new StandbyAdmin(client, 'reports').set({ failoverDelay: 4 });
  client.close();
});
afterEach(async () => {
  for (const runner of runners.values()) runner.signal('SIGTERM');
  await Promise.all([...runners.values()].map((runner) => runner.exited()));
  runners.clear();
  device.close();
  await cluster.close();
  rmSync(directory, { recursive: true, force: true });
});

function start(name: string, ...flags: string[]): void {
  const runner = new RunnerProcess({ name, group: 'reports', endpoints: cluster.endpoints, directory, flags });
  runners.set(name, runner);
  runner.start();
}

function begun(count: number): Promise<ProgramStart> {
  return waitFor(`start ${count}`, 60_000, async () => startsIn(directory)[count - 1]);
}

/** Kills the runner `a` and all of its descendants at once. */
function killHost(): void {
  const pids = [runners.get('a')!.pid!];
  for (const pid of pids) {
    signal(pid, 'SIGSTOP');
    pids.push(...processIds().filter((other) => parentOf(other) === pid));
  }
  for (const pid of pids.reverse()) signal(pid, 'SIGKILL');
  rmSync(join(directory, 'address-a'), { recursive: true, force: true });
}

function processIds(): number[] {
  return readdirSync('/proc').map(Number).filter(Number.isInteger);
}

function parentOf(pid: number): number | undefined {
  try {
    return Number(/^PPid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1]);
  } catch {
    return undefined;
  }
}

/** Returns whether the process has a listening TCP socket, as a debugger does. */
function isListening(pid: number): boolean {
  const files = readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`));
  const sockets = readFileSync(`/proc/${pid}/net/tcp`, 'latin1')
    .split('\n')
    .map((line) => line.trim().split(/ +/));
  return sockets.some((fields) => fields[3] === '0A' && files.includes(`socket:[${fields[9]}]`));
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch {
    // It has already exited.
  }
}

function reset(): void {
  resets += 1;
  onReset();
}

/** Allows for slow process startup under load. */
const options = { ...needs('flock'), timeout: 300_000 };
const flags = (): string[] => ['--watchdog', device.path, '--watchdog-timeout', `${timeoutMs}ms`];

test('resets a host that cannot stop its program before a successor starts', options, async () => {
  start('a', ...flags());
  const { guard } = await begun(1);
  start('b');
  // The program keeps running while they are frozen.
  for (const pid of [runners.get('a')!.pid!, guard]) process.kill(pid, 'SIGSTOP');
  const next = await begun(2);
  expect({ ...next, resets }).toMatchObject({ member: 'b', isAlone: true, resets: 1 });
});

test('keeps the device open when the guard is killed before cleanup has finished', options, async () => {
  onReset = () => {};
  const unblock = join(directory, 'unblock');
  start('a', ...flags(), '--step', 'disk=true', '--undo', `disk=until [ -e ${unblock} ]; do sleep 0.1; done`);
  const { guard } = await begun(1);
  process.kill(guard, 'SIGKILL');
  await waitFor('the reset', 30_000, async () => (resets > 0 ? true : undefined));
  writeFileSync(unblock, '');
  // A close would have restarted the timer.
  expect(device.unexpectedCloses).toBe(0);
});

test('SIGUSR1 to all helper processes opens no debugger, and leaves the watchdog armed', options, async () => {
  device.close();
  device = new WatchdogPipe(join(directory, 'slow-device'), 300_000, reset);
  start('a', ...flags());
  const { pid: program, guard } = await begun(1);
  const runner = runners.get('a')!;
  const children = processIds().filter((pid) => parentOf(pid) === guard);
  const helpers = [runner.pid!, guard, ...children];
  // The dead man's switch, the holder of the device, and the program's reaper.
  expect(children).toHaveLength(3);
  for (const pid of helpers) process.kill(pid, 'SIGUSR1');
  const pings = `${device.written}....`;
  await waitFor('four more pings', 30_000, async () => device.written.length >= pings.length || undefined);
  expect(device.written).toMatch(/^V?\.+$/);
  expect([program, ...helpers].filter((pid) => parentOf(pid) === undefined)).toEqual([]);
  expect(helpers.filter(isListening)).toEqual([]);
});

test('disarms the watchdog at startup after all processes were killed', options, async () => {
  device.close();
  device = new WatchdogPipe(join(directory, 'slow-device'), 300_000, reset);
  start('a', ...flags());
  await begun(1);
  killHost();
  await waitFor('the close', 30_000, async () => (device.unexpectedCloses > 0 ? true : undefined));
  expect(device.isArmed).toBe(true);
  // The realm keeps it from becoming active, which would also reopen the device.
  start('a', ...flags(), '--realm', 'elsewhere');
  await waitFor('the timer to stop', 30_000, async () => (device.isArmed ? undefined : true));
});

test('does not reset the host when the guard is killed or after a graceful stop', options, async () => {
  start('a', ...flags());
  const { guard } = await begun(1);
  process.kill(guard, 'SIGKILL');
  await waitFor('the end of the first run', 30_000, async () => (device.written.includes('.V') ? true : undefined));
  await begun(2);
  runners.get('a')!.signal('SIGTERM');
  expect(await runners.get('a')!.exited()).toBe(0);
  await waitFor('the end of the second run', 30_000, async () => (/\.V+\.+V$/.test(device.written) ? true : undefined));
  expect(resets).toBe(0);
});
