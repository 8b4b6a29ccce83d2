/**
 * Resets the host if the program cannot be stopped in time. The guard stops pinging the watchdog
 * device early enough that the reset happens before another member can become active.
 *
 * Linux treats both opening the device and closing it without the magic character as a ping, and
 * some drivers stop the timer on any close. A holder process therefore shares the descriptor, so
 * that the device stays open if the guard is killed. The holder never writes, so no signal can make
 * it disarm the device. Only a process that knows that the program has stopped writes the magic character.
 */
import type { ChildProcess } from 'node:child_process';
import { constants, type Stats } from 'node:fs';
import type { Timer } from '@quorate/base';
import type { OperatingSystem } from './operating-system.ts';
import type { Argv, LeaseLimits, WatchdogPlan } from './protocol.ts';
import { ignoredSignals } from './shell-signals.ts';

/** Short, so that the last ping is close to the latest safe time. */
const pingIntervalMs = 250;
/** Tells the kernel to stop the timer when the device is closed. */
const magicClose = 'V';

/**
 * Keeps descriptor 3 open. Its input closes when the guard dies.
 * It then waits for `$1` tenths of a second, by which time the host has been reset.
 */
const holderScript = `trap '' ${ignoredSignals}
read -r line
left=$1
while [ $((left -= 1)) -ge 0 ]; do sleep 0.1 3>&-; done`;

/**
 * Disarms the device `$1`, and kills its holder `$2`. A named pipe gets the magic character before its
 * last close. A kernel device can be opened only after the holder has exited, so that is retried for 5 s.
 */
const disarmScript = [
  `disarm() { { [ -c "$1" ] || [ -p "$1" ]; } && printf ${magicClose} 1<>"$1"; }`,
  'kill -0 "$2" || exit',
  'if disarm "$1"; then left=0; else left=100; fi',
  'kill -KILL "$2"',
  'while [ $((left -= 1)) -ge 0 ] && ! disarm "$1"; do sleep 0.05; done',
].join('; ');

export class Watchdog {
  readonly #plan: WatchdogPlan;
  readonly #os: OperatingSystem;
  readonly #device: number;
  readonly #holder: ChildProcess;
  readonly #holderExited: Promise<unknown>;
  /** Process and session ID of the holder. */
  readonly holderPid: number;
  #limits: LeaseLimits;
  #timer: Timer | undefined;

  /** Arms the device. Throws if it cannot be opened, or if a reset would already be too late. */
  constructor(plan: WatchdogPlan, limits: LeaseLimits, os: OperatingSystem) {
    this.#plan = plan;
    this.#os = os;
    this.#limits = limits;
    if (!this.#mayPing()) throw new Error('the lease could expire before the watchdog resets the host');
    this.#device = openWatchdog(os, plan.device);
    try {
      this.#holder = os
        .spawn('/bin/sh', ['-c', holderScript, 'sh', String(Math.ceil(plan.timeoutMs / 50))], {
          stdio: ['pipe', 'ignore', 'ignore', this.#device],
          detached: true,
        })
        .on('error', () => {});
      if (this.#holder.pid === undefined) throw new Error('cannot start the process that holds the device open');
    } catch (error) {
      closeWatchdog(os, this.#device);
      throw error;
    }
    this.holderPid = this.#holder.pid;
    this.#holderExited = new Promise((resolve) => this.#holder.once('exit', resolve));
    this.#ping();
  }

  /** Disarms the device from another process after the guard was killed. */
  get disarmCommand(): Argv {
    return ['/bin/sh', '-c', disarmScript, 'sh', this.#plan.device, String(this.holderPid)];
  }

  renewed(limits: LeaseLimits): void {
    this.#limits = limits;
  }

  /** Call only after the program has exited. Resolves once the device can be opened again. */
  async disarm(): Promise<void> {
    this.#timer?.cancel();
    closeWatchdog(this.#os, this.#device);
    this.#holder.kill('SIGKILL');
    await this.#holderExited;
  }

  /** Leaves the device armed, so that it resets the host before the lease can expire. */
  stopPinging(): undefined {
    this.#timer?.cancel();
  }

  #ping(): void {
    if (this.#mayPing()) this.#os.fs.writeSync(this.#device, '.');
    this.#timer = this.#os.clock.after(pingIntervalMs, () => this.#ping());
  }

  #mayPing(): boolean {
    return this.#os.clock.nowMs() + this.#plan.timeoutMs <= this.#limits.endsAtMs;
  }
}

/** Opens a watchdog device, which arms it. Never creates a file. */
export function openWatchdog({ fs }: OperatingSystem, path: string): number {
  const device = fs.openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
  if (canBeWatchdog(fs.fstatSync(device))) return device;
  fs.closeSync(device);
  throw new Error(`${path} is not a watchdog device`);
}

/** Closes the descriptor so that the timer stops. */
export function closeWatchdog({ fs }: OperatingSystem, device: number): void {
  try {
    fs.writeSync(device, magicClose);
  } finally {
    fs.closeSync(device);
  }
}

/** Accepts character devices, and named pipes for watchdogs that are implemented in user space. */
export function canBeWatchdog(file: Stats): boolean {
  return file.isCharacterDevice() || file.isFIFO();
}
