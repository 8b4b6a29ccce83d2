/**
 * Finds and signals all processes of a command: its process group, and any groups created by shell
 * job control. Only a process that starts its own session escapes.
 */
import { readdirSync, readFileSync } from 'node:fs';

/** Signals every process in the session, if there are any. */
export function signalSession(session: number, signal: 'SIGTERM' | 'SIGKILL'): void {
  // Signaling the group is atomic, so it also reaches a process that is just being forked.
  signalProcess(-session, signal);
  for (const { pid, group } of processesOf(session)) if (group !== session) signalProcess(pid, signal);
  // A stopped process handles SIGTERM only after it continues.
  if (signal === 'SIGTERM') signalProcess(-session, 'SIGCONT');
}

export function isSessionAlive(session: number): boolean {
  return processesOf(session).length > 0;
}

/** Checks whether another process was started with this `NAME=value` in its environment. */
export function hasProcessWith(variable: string): boolean {
  const others = processIds().filter((pid) => Number(pid) !== process.pid);
  return others.some((pid) => readProcFile(pid, 'environ').split('\0').includes(variable));
}

interface ProcessEntry {
  readonly pid: number;
  readonly group: number;
}

/** Lists the processes of a session, excluding zombies. */
function processesOf(session: number): ProcessEntry[] {
  return processIds().flatMap((name) => {
    const [state, , group, its] = statusOf(name);
    const isOurs = its === String(session) && state !== 'Z' && state !== 'X';
    return isOurs ? [{ pid: Number(name), group: Number(group) }] : [];
  });
}

/** Returns the state, parent, process group and session of a process. */
function statusOf(pid: string): string[] {
  const text = readProcFile(pid, 'stat');
  // The fields follow the command name, which may contain any character.
  return text.slice(text.lastIndexOf(')') + 2).split(' ', 4);
}

function processIds(): string[] {
  return readdirSync('/proc').filter((name) => /^\d+$/.test(name));
}

function readProcFile(pid: string, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8');
  } catch {
    // The process has exited, or belongs to another user.
    return '';
  }
}

export function signalProcess(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has exited, or belongs to another user.
  }
}
