/**
 * Sends signals to all processes of a command: its process group, and groups that a shell with job
 * control made. Only what makes a session of its own escapes.
 */
import { readdirSync, readFileSync } from 'node:fs';

/** To every process of the session; nothing when there is none. */
export function signalSession(session: number, signal: 'SIGTERM' | 'SIGKILL'): void {
  // The whole group at one blow, so that none that is just being started is missed.
  signalProcess(-session, signal);
  for (const { pid, group } of processesOf(session)) if (group !== session) signalProcess(pid, signal);
  // One that is stopped hears it only when it goes on.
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

/** Without those that have ended and wait for their parent to take notice. */
function processesOf(session: number): ProcessEntry[] {
  return processIds().flatMap((name) => {
    const [state, , group, its] = statusOf(name);
    const isOurs = its === String(session) && state !== 'Z' && state !== 'X';
    return isOurs ? [{ pid: Number(name), group: Number(group) }] : [];
  });
}

/** State, parent, process group and session. */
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
    // It has ended meanwhile, or runs as another user.
  }
}
