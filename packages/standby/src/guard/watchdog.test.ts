import { execFileSync } from 'node:child_process';
import { closeSync, constants, existsSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ManualClock, needs } from '@quorate/base/testing';
import { afterAll, expect, test } from 'vitest';
import { realSystem } from './operating-system.ts';
import type { LeaseLimits } from './protocol.ts';
import { Watchdog } from './watchdog.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-watchdog-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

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
