import { type ChildProcess, execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  constants,
  existsSync,
  mkdtempSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { constants as osConstants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ManualClock, needs } from '@quorate/base/testing';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { realSystem } from './operating-system.ts';
import type { LeaseLimits } from './protocol.ts';
import { Watchdog } from './watchdog.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-watchdog-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const { signals } = osConstants;
const endsAt = (endsAtMs: number): LeaseLimits => ({ stopAtMs: 0, killAtMs: 0, endsAtMs });

test('pings only while a reset would still precede the lease expiry', needs('mkfifo'), async () => {
  const device = join(directory, 'pipe');
  execFileSync('mkfifo', [device]);
  const reader = openSync(device, constants.O_RDONLY | constants.O_NONBLOCK);
  const clock = new ManualClock(0);
  const watchdog = new Watchdog({ device, timeoutMs: 4_000 }, endsAt(10_000), { ...realSystem, clock });
  await clock.run(3_000);
  watchdog.renewed(endsAt(13_000));
  await clock.run(26_000);
  await watchdog.disarm();
  // Reading to the end succeeds only if no process has the device open.
  expect(readFileSync(reader, 'utf8')).toBe(`${'.'.repeat(1 + 9_000 / 250)}V`);
  expect(clock.timerCount).toBe(0);
  closeSync(reader);
});

/** Arms a named pipe, and then closes the guard's descriptor, as its death would. */
function armAndAbandon(name: string) {
  const device = join(directory, name);
  execFileSync('mkfifo', [device]);
  const reader = openSync(device, constants.O_RDONLY | constants.O_NONBLOCK);
  const spawn = vi.fn(realSystem.spawn);
  const os = { ...realSystem, clock: new ManualClock(0), spawn };
  const watchdog = new Watchdog({ device, timeoutMs: 60_000 }, endsAt(100_000), os);
  const holder: ChildProcess = spawn.mock.results[0]!.value;
  closeSync(spawn.mock.calls[0]![2].stdio![3] as number);
  onTestFinished(() => {
    holder.kill('SIGKILL');
    closeSync(reader);
  });
  const [file, ...args] = watchdog.disarmCommand;
  return { device, reader, holder, exited: once(holder, 'exit'), disarm: () => promisify(execFile)(file, args) };
}

test(
  'no signal makes the holder disarm or close the device',
  process.platform === 'linux' ? needs('mkfifo') : needs('Linux', false),
  async () => {
    const { reader, holder, exited, disarm } = armAndAbandon('signaled');
    // The shell sets its traps in order, and 64 is the last.
    await vi.waitFor(() => expect(readFileSync(`/proc/${holder.pid}/status`, 'utf8')).toMatch(/^SigIgn:\s+f/m), 30_000);
    // The C library reserves 32 and 33.
    const uncatchable = [signals.SIGKILL, signals.SIGSTOP, 32, 33];
    for (let signal = 1; signal <= 64; signal++) if (!uncatchable.includes(signal)) process.kill(holder.pid!, signal);
    await disarm();
    expect([await exited, readFileSync(reader, 'utf8')]).toEqual([[null, 'SIGKILL'], '.V']);
  },
);

test('disarms a device that can be opened only after its holder has exited', needs('mkfifo'), async () => {
  const { device, reader, exited, disarm } = armAndAbandon('exclusive');
  renameSync(device, `${device}.busy`);
  await Promise.all([disarm(), exited.then(() => renameSync(`${device}.busy`, device))]);
  expect(readFileSync(reader, 'utf8')).toBe('.V');
});

test('neither creates a missing device nor writes to a regular file', () => {
  const device = join(directory, 'file');
  const arm = (): Watchdog =>
    new Watchdog({ device, timeoutMs: 4_000 }, endsAt(10_000), { ...realSystem, clock: new ManualClock(0) });
  expect(arm).toThrow('ENOENT');
  expect(existsSync(device)).toBe(false);
  writeFileSync(device, '');
  expect(arm).toThrow('is not a watchdog device');
  expect(readFileSync(device, 'utf8')).toBe('');
});

test('does not arm the device if the lease could expire before a reset', () => {
  const plan = { device: join(directory, 'unused'), timeoutMs: 4_000 };
  expect(() => new Watchdog(plan, endsAt(3_999), { ...realSystem, clock: new ManualClock(0) })).toThrow(
    'the lease could expire',
  );
});
