/** Validates a watchdog device at startup, and disarms one that a killed runner left armed. */
import { existsSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { type OperatingSystem, realSystem } from '../guard/operating-system.ts';
import { hasProcessWith } from '../guard/process-list.ts';
import { canBeWatchdog, closeWatchdog, openWatchdog } from '../guard/watchdog.ts';

const sysfsDirectory = '/sys/class/watchdog';

/**
 * Returns the timeout of `device` in milliseconds, or `givenMs` if the kernel does not report one.
 * Throws TypeError if the device is missing or unsuitable. Does not open it.
 */
export function watchdogTimeout(device: string, givenMs: number, directory: string = sysfsDirectory): number {
  if (!existsSync(device))
    throw new TypeError(`no such device: ${device}; load a watchdog driver, for example with modprobe softdog`);
  if (!canBeWatchdog(statSync(device))) throw new TypeError(`${device} is not a watchdog device`);
  if (attributeOf(realSystem, device, 'nowayout', directory) === '1')
    throw new TypeError(`${device} would reset the host after every planned stop: load its driver with nowayout=0`);
  const seconds = Number(attributeOf(realSystem, device, 'timeout', directory));
  if (seconds > 0) return seconds * 1_000;
  if (givenMs > 0) return givenMs;
  throw new TypeError(`the kernel does not report the timeout of ${device}: set --watchdog-timeout`);
}

/** Explains why the timeout is too long for a failover delay in seconds; undefined if it fits. */
export function watchdogObstacle(timeoutMs: number, failoverDelay: number): string | undefined {
  if (timeoutMs * 2 <= failoverDelay * 1_000) return undefined;
  return `its timeout of ${timeoutMs / 1_000}s is more than half the failover delay of ${failoverDelay}s`;
}

/**
 * Stops the timer that keeps running after a runner is killed together with its helper processes,
 * as systemd does. Leaves it running if a process of the previous run survived. Throws if the
 * device cannot be opened.
 */
export function disarmLeftoverWatchdog(os: OperatingSystem, device: string): void {
  if (attributeOf(os, device, 'state', sysfsDirectory) === 'inactive') return;
  if (hasProcessWith(os, `STANDBY_WATCHDOG=${device}`)) return;
  closeWatchdog(os, openWatchdog(os, device));
}

function attributeOf(
  { fs }: OperatingSystem,
  device: string,
  attribute: string,
  directory: string,
): string | undefined {
  const name = basename(fs.realpathSync(device));
  // /dev/watchdog is the legacy name of the first device.
  const path = `${directory}/${name === 'watchdog' ? 'watchdog0' : name}/${attribute}`;
  return fs.existsSync(path) ? fs.readFileSync(path, 'utf8').trim() : undefined;
}
