/**
 * Runs standby group members as local processes. Their program holds a file lock while it runs,
 * which reveals any overlap.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, existsSync, openSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { kvctlProgram } from '../servers/kvd-process.ts';

/** One start of the program. */
export interface ProgramStart {
  readonly member: string;
  readonly token: number;
  /** System uptime in seconds, which clock changes do not affect. */
  readonly at: number;
  readonly pid: number;
  /** PID of the guard that started it. */
  readonly guard: number;
  /** True if the previous program had exited and released its address. */
  readonly isAlone: boolean;
}

/** Finally execs `sleep`, which keeps the lock. For the member `stubborn`, it ignores SIGTERM. */
const script = `
exec 9>>"$DIRECTORY/lock"
flock --nonblock 9 && [ "$(ls -d "$DIRECTORY"/address-*)" = "$DIRECTORY/address-$STANDBY_MEMBER" ] && alone=true || alone=false
read -r now rest </proc/uptime
read -r _ _ _ guard _ </proc/$PPID/stat
echo "{\\"member\\":\\"$STANDBY_MEMBER\\",\\"token\\":$STANDBY_TOKEN,\\"at\\":$now,\\"pid\\":$$,\\"guard\\":$guard,\\"isAlone\\":$alone}" >>"$DIRECTORY/starts"
[ "$STANDBY_MEMBER" = stubborn ] && trap '' TERM
exec sleep 1000000
`;

/** Simulates an exclusive resource such as an address or a disk. Acquiring it twice fails. */
const address = [
  ...['--step', 'address=mkdir "$DIRECTORY/address-$STANDBY_MEMBER"'],
  ...['--undo', 'address=rm -df "$DIRECTORY/address-$STANDBY_MEMBER"'],
];

/** Lists the members that currently hold the address. */
export function ownersIn(directory: string): string[] {
  return readdirSync(directory).flatMap((name) => /^address-(.*)/.exec(name)?.[1] ?? []);
}

/** Returns the system uptime in seconds. */
export function uptime(): number {
  return Number(readFileSync('/proc/uptime', 'latin1').split(' ')[0]);
}

/** Lists the program starts recorded in a directory, oldest first. */
export function startsIn(directory: string): ProgramStart[] {
  const path = join(directory, 'starts');
  if (!existsSync(path)) return [];
  const lines = readFileSync(path, 'utf8').split('\n').slice(0, -1);
  return lines.map((line) => JSON.parse(line) as ProgramStart);
}

export interface RunnerOptions {
  readonly name: string;
  readonly group: string;
  readonly endpoints: readonly string[];
  /** Shared by all runners of a group. */
  readonly directory: string;
  readonly flags?: readonly string[];
}

/** A restartable `kvctl standby run` process. */
export class RunnerProcess {
  readonly options: RunnerOptions;
  #child: ChildProcess | undefined;
  #exit: Promise<number | string> = Promise.resolve(0);

  constructor(options: RunnerOptions) {
    this.options = options;
  }

  start(): void {
    const { name, group, endpoints, directory, flags = [] } = this.options;
    const log = openSync(join(directory, `${name}.log`), 'a');
    const args = ['standby', 'run', group, '--name', name, '--endpoints', endpoints.join(','), ...address, ...flags];
    const child = spawn(process.execPath, [kvctlProgram, ...args, '--', '/bin/sh', '-c', script], {
      stdio: ['ignore', log, log],
      env: { ...process.env, DIRECTORY: directory, NODE_OPTIONS: `--import ${clockShift(directory)}` },
    });
    closeSync(log);
    this.#child = child;
    this.#exit = new Promise((resolve) => {
      child.once('exit', (code, signal) => resolve(code ?? signal ?? 'unknown'));
    });
  }

  /** Undefined before the first start. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  signal(name: NodeJS.Signals): void {
    this.#child?.kill(name);
  }

  /** Advances the wall clock of this process by an hour. */
  moveClock(): void {
    this.signal('SIGUSR2');
  }

  /** Resolves to the exit code or terminating signal. */
  exited(): Promise<number | string> {
    return this.#exit;
  }

  log(): string {
    return readFileSync(join(this.options.directory, `${this.options.name}.log`), 'utf8');
  }
}

/** Writes a preload module that advances the process's wall clock on each SIGUSR2. */
function clockShift(directory: string): string {
  const path = join(directory, 'clock-shift.mjs');
  const code = `
let shift = 0;
const now = Date.now;
Date.now = () => now() + shift;
process.on('SIGUSR2', () => { shift += 3_600_000; });
`;
  if (!existsSync(path)) writeFileSync(path, code);
  return path;
}
