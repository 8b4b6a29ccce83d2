/** The owner's handle on a reaper process, through which it runs one long-running command. */
import type { ChildProcess } from 'node:child_process';
import { failedStart } from './child-end.ts';
import type { OperatingSystem } from './operating-system.ts';
import { type Processes, processesOf, type StopSignal } from './process-tree.ts';
import type { ChildEnd } from './protocol.ts';
import type { FromReaper, ReaperTask, ToReaper } from './reaper-protocol.ts';

export interface ReaperListener {
  started?(pid: number): void;
  /** Called once, asynchronously, when the main process has exited or could not be started. */
  ended?(end: ChildEnd): void;
  /** Called once, after `ended`, when no process remains. */
  finished?(end: ChildEnd): void;
  overdue?(): void;
  waiting?(): void;
  unkillable?(): void;
}

interface Run {
  /** Called when the reaper is ready, so that the task's deadline is current. */
  readonly task: () => ReaperTask;
  readonly listener: ReaperListener;
  /** Undefined until the command has started. */
  processes?: Processes;
  /** A signal that has to wait for the command's PID. */
  pendingSignal?: StopSignal;
  /** The result of the main process. */
  end?: ChildEnd;
  isFinished?: true;
}

/** Interval between checks for processes that outlived the reaper. */
const pollIntervalMs = 50;

export class ReaperProcess implements Processes {
  /** Undefined if the reaper could not be started. */
  readonly pid: number | undefined;
  readonly #os: OperatingSystem;
  readonly #child: ChildProcess | undefined;
  /** Messages that follow the task; undefined once the reaper is ready. */
  #queued: ToReaper[] | undefined = [];
  /** Set once the reaper has exited or failed to start: the result for a command that has none. */
  #loss: ChildEnd | undefined;
  #run: Run | undefined;

  /** `program` is the path of the reaper's script. The command gets the owner's standard streams. */
  constructor(os: OperatingSystem, program: string, { isForeground }: Pick<ReaperTask, 'isForeground'>) {
    this.#os = os;
    try {
      this.#child = os.spawn(os.process.execPath, [...os.nodeFlags, program], {
        stdio: ['ignore', 'ignore', 'ignore', 'ipc', 0, 1, 2],
        detached: !isForeground,
      });
    } catch (error) {
      this.#lost(failedStart(error));
      return;
    }
    this.pid = this.#child.pid;
    this.#child.on('error', (error) => this.pid === undefined && this.#lost(failedStart(error)));
    // Unlike 'exit', this event fires after all messages have been delivered.
    this.#child.once('disconnect', () => this.#lost(this.#queued === undefined ? killed : crashed));
    this.#child.on('message', (message: FromReaper) => this.#handle(message));
  }

  get isUsable(): boolean {
    return this.#loss === undefined;
  }

  /** Call once. */
  run(task: () => ReaperTask, listener: ReaperListener): void {
    this.#run = { task, listener };
    if (this.#loss !== undefined) this.#os.clock.soon(() => this.#cleanUp());
    else if (this.#queued === undefined) this.send({ kind: 'run', task: task() });
  }

  /** Until the reaper is ready, only the latest message of each kind is kept. */
  send(message: ToReaper): void {
    if (this.#queued !== undefined)
      this.#queued = [...this.#queued.filter(({ kind }) => kind !== message.kind), message];
    else if (this.#child?.connected === true) this.#child.send(message, () => {});
  }

  /** Has the reaper stop the command after a delay, or as soon as its main process exits. */
  stop(afterMs: number): void {
    if (this.#queued === undefined) this.send({ kind: 'stop', afterMs });
    else this.close();
  }

  /** Signals the command's processes directly, so that it also works if the reaper is frozen. */
  signal(name: StopSignal): void {
    const run = this.#run!;
    if (run.processes !== undefined) run.processes.signal(name);
    else if (this.#queued !== undefined) this.close();
    else {
      run.pendingSignal = name;
      if (name === 'SIGKILL') processesOf(this.#os, { reaper: this.pid }).signal(name);
    }
  }

  isAlive(): boolean {
    return this.#run?.isFinished !== true;
  }

  /** Kills a reaper that has not received a command. */
  close(): void {
    this.#loss ??= killed;
    this.#child?.kill('SIGKILL');
  }

  #handle(message: FromReaper): void {
    const run = this.#run;
    if (message.kind === 'ready') this.#ready();
    else if (run === undefined) return;
    else if (message.kind === 'started') this.#started(run, message);
    else if (message.kind === 'ended') this.#ended(run, message.end, message.isFinished);
    else if (message.kind === 'finished') this.#ended(run, killed, true);
    else run.listener[message.kind]?.();
  }

  #ready(): void {
    if (this.#loss !== undefined) return;
    const queued = this.#queued ?? [];
    this.#queued = undefined;
    if (this.#run !== undefined) this.send({ kind: 'run', task: this.#run.task() });
    for (const message of queued) this.send(message);
  }

  #started(run: Run, { pid, session }: { readonly pid: number; readonly session: number | undefined }): void {
    run.processes = processesOf(this.#os, { pid, session, reaper: this.pid });
    run.listener.started?.(pid);
    if (run.pendingSignal !== undefined) run.processes.signal(run.pendingSignal);
  }

  /** `end` counts only if the main process has not been reported yet. */
  #ended(run: Run, end: ChildEnd, isFinished: boolean): void {
    const isFirst = run.end === undefined;
    run.end ??= end;
    if (isFinished) run.isFinished = true;
    if (isFirst) run.listener.ended?.(end);
    if (isFinished) run.listener.finished?.(run.end);
  }

  #lost(loss: ChildEnd): void {
    this.#loss ??= loss;
    this.#cleanUp();
  }

  /** Kills the command of a reaper that has died, because new orphans would escape. */
  #cleanUp(): void {
    const run = this.#run;
    if (run === undefined || run.isFinished === true) return;
    run.processes?.signal('SIGKILL');
    if (run.processes?.isAlive() === true) this.#os.clock.after(pollIntervalMs, () => this.#cleanUp());
    else this.#ended(run, this.#loss!, true);
  }
}

const killed: ChildEnd = { at: 'signal', signal: 'SIGKILL' };
const crashed: ChildEnd = { at: 'start', reason: 'its reaper process exited during startup' };
