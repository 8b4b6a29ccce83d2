import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { afterAll, expect, test } from 'vitest';
import { watchdogObstacle, watchdogTimeout } from './watchdog-device.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-watchdogs-'));
afterAll(() => rmSync(directory, { recursive: true }));

/** Writes fake sysfs attributes for a device. */
function describe(name: string, files: Readonly<Record<string, string>>): void {
  mkdirSync(join(directory, name));
  for (const [file, text] of Object.entries(files)) writeFileSync(join(directory, name, file), `${text}\n`);
}

function fakeDevice(name: string): string {
  const path = join(directory, 'dev', name);
  mkdirSync(join(directory, 'dev'), { recursive: true });
  execFileSync('mkfifo', [path]);
  return path;
}

test('reads the timeout from sysfs, and falls back to the given one', needs('mkfifo'), () => {
  describe('watchdog0', { timeout: '5', nowayout: '0' });
  describe('watchdog1', { timeout: '60', nowayout: '1' });
  const [first, other, link] = [fakeDevice('watchdog'), fakeDevice('other'), join(directory, 'link')];
  symlinkSync(first, link);
  expect([watchdogTimeout(first, 0, directory), watchdogTimeout(link, 1, directory)]).toEqual([5_000, 5_000]);
  expect(() => watchdogTimeout(fakeDevice('watchdog1'), 0, directory)).toThrow('load its driver with nowayout=0');
  expect(watchdogTimeout(other, 3_000, directory)).toBe(3_000);
  expect(() => watchdogTimeout(other, 0, directory)).toThrow('set --watchdog-timeout');
});

test('rejects a missing device and a regular file, even with a timeout', () => {
  const path = join(directory, 'file');
  expect(() => watchdogTimeout(path, 3_000, directory)).toThrow(`no such device: ${path}`);
  writeFileSync(path, '');
  expect(() => watchdogTimeout(path, 3_000, directory)).toThrow(`${path} is not a watchdog device`);
});

test('limits the timeout to half the failover delay', () => {
  expect(watchdogObstacle(5_000, 10)).toBeUndefined();
  expect(watchdogObstacle(6_000, 10)).toBe('its timeout of 6s is more than half the failover delay of 10s');
});
