/** Reads the host's process table: from /proc on Linux, and from `ps` on other POSIX systems. */
import { spawnSync } from 'node:child_process';
import type { OperatingSystem } from './operating-system.ts';

/** A process that has not exited. */
export interface ProcessEntry {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  /** Undefined if the system does not report it. */
  readonly session: number | undefined;
  /** Start time, which distinguishes processes that had the same PID. */
  readonly started: string;
}

export function listProcesses(os: OperatingSystem): ProcessEntry[] {
  return os.process.platform === 'linux' ? processIds(os).flatMap((pid) => readStat(os, pid) ?? []) : listWithPs();
}

export function findProcess(os: OperatingSystem, pid: number): ProcessEntry | undefined {
  return os.process.platform === 'linux' ? readStat(os, pid) : listWithPs().find((entry) => entry.pid === pid);
}

/**
 * Lists the children of a process that are missing from {@link listProcesses} because /proc is mounted
 * with `hidepid`. That hides even the user's own processes if they have gained capabilities. Needs Linux.
 */
export function hiddenChildren(os: OperatingSystem, parent: number): number[] {
  const children = readProcFile(os, parent, `task/${parent}/children`).match(/\d+/g) ?? [];
  return children.map(Number).filter((pid) => readProcFile(os, pid, 'stat') === '');
}

/** Checks whether another process was started with this `NAME=value` in its environment. Needs Linux. */
export function hasProcessWith(os: OperatingSystem, variable: string): boolean {
  const others = processIds(os).filter((pid) => pid !== os.process.pid);
  return others.some((pid) => readProcFile(os, pid, 'environ').split('\0').includes(variable));
}

function processIds(os: OperatingSystem): number[] {
  return os.fs.readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? Number(name) : []));
}

function readStat(os: OperatingSystem, pid: number): ProcessEntry | undefined {
  const text = readProcFile(os, pid, 'stat');
  // The fields follow the command name, which may contain any character.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ', 20);
  const [state, parent, group, session] = fields;
  // A process also shows as a zombie if only its main thread has exited.
  const hasExited = text === '' || ((state === 'Z' || state === 'X') && Number(fields[17]) <= 1);
  if (hasExited) return undefined;
  return { pid, parent: Number(parent), group: Number(group), session: Number(session), started: fields[19]! };
}

function readProcFile(os: OperatingSystem, pid: number, file: string): string {
  try {
    return os.fs.readFileSync(`/proc/${pid}/${file}`, 'utf8');
  } catch {
    // The process has exited, or belongs to another user.
    return '';
  }
}

/** Returns nothing if `ps` is not installed. */
function listWithPs(): ProcessEntry[] {
  const columns = ['pid', 'ppid', 'pgid', 'stat', 'lstart'].flatMap((name) => ['-o', `${name}=`]);
  const { stdout } = spawnSync('/bin/ps', ['-A', ...columns], { encoding: 'utf8', maxBuffer: 2 ** 26 });
  return [...(stdout ?? '').matchAll(/^ *(\d+) +(\d+) +(\d+) +[^Z ]\S* +(.*)$/gm)].map(
    ([, pid, parent, group, started]) => ({
      pid: Number(pid),
      parent: Number(parent),
      group: Number(group),
      session: undefined,
      started: started!,
    }),
  );
}
