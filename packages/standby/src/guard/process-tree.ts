/** Finds and signals the processes of a command: its session, and all descendants in other sessions. */
import { spawnSync } from 'node:child_process';
import type { Timer } from '@quorate/base';
import type { OperatingSystem } from './operating-system.ts';
import { findProcess, hiddenChildren, listProcesses, type ProcessEntry } from './process-list.ts';

export type StopSignal = 'SIGTERM' | 'SIGKILL';

/** The processes of a command. */
export interface Processes {
  signal(name: StopSignal): void;
  /** Checks whether any process remains. */
  isAlive(): boolean;
}

/** Where the processes of a command are found. */
export interface TreeRoots {
  /** The main process. */
  readonly pid?: number | undefined;
  /** The session in which the main process starts. Default: its own. */
  readonly session?: number | undefined;
  /** The subreaper that adopts the command's orphans. It is waited for, but never terminated. */
  readonly reaper?: number | undefined;
}

/** Interval between checks whether the command's session is empty after SIGTERM. */
const pollIntervalMs = 50;

/** Call while the roots are known to be the intended processes, because PIDs are reused. */
export function processesOf(os: OperatingSystem, roots: TreeRoots): Processes {
  return os.process.platform === 'win32' ? windowsProcesses(os, roots) : new ProcessTree(os, roots);
}

export class ProcessTree implements Processes {
  readonly #os: OperatingSystem;
  readonly #reaper: number | undefined;
  readonly #mainPid: number | undefined;
  readonly #mainSession: number | undefined;
  /** The command's own process group, until it is empty. It may have members that /proc hides. */
  #group: number | undefined;
  /** Start times of the known processes, by PID. */
  #known: Map<number, string>;
  /** Sessions that a process of the command has created. Only its descendants can be in them. */
  #sessions: Set<number | undefined>;
  /** Processes are remembered only from the first signal on, because until then they may become daemons. */
  #isStopping = false;
  #nextPoll: Timer | undefined;

  constructor(os: OperatingSystem, { pid, session = pid, reaper }: TreeRoots) {
    this.#os = os;
    this.#reaper = reaper;
    this.#mainPid = pid;
    this.#mainSession = session;
    this.#group = session === pid ? pid : undefined;
    const roots = [pid, reaper].flatMap((root) => (root === undefined ? [] : (findProcess(os, root) ?? [])));
    this.#known = new Map(roots.map((root) => [root.pid, root.started]));
    this.#sessions = new Set(this.#group === undefined ? [] : [this.#group]);
  }

  /**
   * SIGKILL goes to all processes. SIGTERM goes to those in the command's session, which may want to
   * stop their children in a certain order, and to the others once that session is empty.
   */
  signal(name: StopSignal): void {
    this.#isStopping = true;
    this.#nextPoll?.cancel();
    const all = this.#scan();
    const first = name === 'SIGTERM' ? all.filter((entry) => this.#isInMainSession(entry)) : [];
    this.#send(first.length > 0 ? first : all, name);
    if (first.length > 0 && all.some((entry) => !first.includes(entry) && entry.pid !== this.#reaper))
      this.#terminateRest();
  }

  isAlive(): boolean {
    return this.#scan().length > 0;
  }

  /** Checks for processes that have not left the command's session, as daemons do. */
  isSessionAlive(): boolean {
    return this.#scan().some((entry) => this.#isInMainSession(entry));
  }

  #terminateRest(): void {
    this.#nextPoll = this.#os.clock.after(pollIntervalMs, () => {
      if (this.isSessionAlive()) this.#terminateRest();
      else this.#send(this.#scan(), 'SIGTERM');
    });
  }

  #isInMainSession({ pid, session }: ProcessEntry): boolean {
    return pid !== this.#reaper && (session === undefined || session === this.#mainSession);
  }

  #send(entries: readonly ProcessEntry[], name: StopSignal): void {
    // Signaling a group is atomic, so it also reaches a process that is just being forked.
    const others = entries.filter(({ group }) => group !== this.#group);
    const targets = new Set(others.map(({ pid, group }) => (this.#sessions.has(group) ? -group : pid)));
    for (const pid of this.#group === undefined ? targets : [-this.#group, ...targets]) {
      const hasFailed = pid !== this.#reaper && !signalProcess(this.#os, pid, name);
      if (hasFailed && -pid === this.#group) this.#group = undefined;
      // A stopped process handles SIGTERM, or reaps its children, only after it continues.
      if (pid === this.#reaper || name === 'SIGTERM') signalProcess(this.#os, pid, 'SIGCONT');
    }
  }

  #scan(): ProcessEntry[] {
    const all = listProcesses(this.#os);
    const isKnown = ({ pid, started }: ProcessEntry): boolean => this.#known.get(pid) === started;
    // The kernel reuses the ID of a session only after that has become empty.
    for (const { pid, group, session = group } of all.filter((entry) => !isKnown(entry))) {
      this.#sessions.delete(pid);
      // A group never changes its session, so one in another session has reused the ID.
      if (pid === this.#group || (group === this.#group && session !== group)) this.#group = undefined;
    }
    const roots = all.filter((entry) => isKnown(entry) || this.#sessions.has(entry.session));
    const found = withDescendants(roots, all);
    const sessions = found.flatMap(({ pid, session }) =>
      this.#sessions.has(session) || (this.#isStopping && session === pid && pid !== this.#reaper) ? session : [],
    );
    this.#sessions = new Set(sessions);
    if (this.#isStopping) this.#known = new Map(found.map(({ pid, started }) => [pid, started]));
    return [...found, ...this.#findHidden(found)];
  }

  /** Only the reaper's children can be found, but it adopts each hidden process once its parent is killed. */
  #findHidden(found: readonly ProcessEntry[]): ProcessEntry[] {
    const parent = found.find(({ pid }) => pid === this.#reaper)?.pid;
    if (parent === undefined) return [];
    return hiddenChildren(this.#os, parent).map((pid) => {
      const session = pid === this.#mainPid ? this.#mainSession : pid;
      return { pid, parent, group: pid, session, started: '' };
    });
  }
}

function signalProcess(os: OperatingSystem, pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    os.process.kill(pid, signal);
    return true;
  } catch {
    // The process has exited, or belongs to another user.
    return false;
  }
}

/** Parents precede their children, so that a shell is signaled before it can react to a child's exit. */
function withDescendants(roots: readonly ProcessEntry[], all: readonly ProcessEntry[]): ProcessEntry[] {
  const children = new Map<number, ProcessEntry[]>();
  for (const entry of all) {
    if (!children.has(entry.parent)) children.set(entry.parent, []);
    children.get(entry.parent)!.push(entry);
  }
  const rootPids = new Set(roots.map(({ pid }) => pid));
  const found = new Set(roots.filter(({ parent }) => !rootPids.has(parent)));
  for (const { pid } of found) for (const child of children.get(pid) ?? []) found.add(child);
  return [...found];
}

/** Windows has no SIGTERM, and finds descendants only while the main process runs. */
function windowsProcesses(os: OperatingSystem, { pid }: TreeRoots): Processes {
  const isAlive = (): boolean => pid !== undefined && signalProcess(os, pid, 0);
  const signal = (): void => {
    if (!isAlive()) return;
    const taskkill = `${os.process.env['SystemRoot']}\\System32\\taskkill.exe`;
    const { status } = spawnSync(taskkill, ['/pid', String(pid), '/t', '/f'], { stdio: 'ignore' });
    if (status !== 0) signalProcess(os, pid!, 'SIGKILL');
  };
  return { signal, isAlive };
}
