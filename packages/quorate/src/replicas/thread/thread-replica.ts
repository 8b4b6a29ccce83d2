/**
 * The application's side of a replica that runs in a worker thread. The caller holds the lock of
 * the data directory, which therefore outlives the thread. See docs/internals/member-thread.md.
 */
import {
  type Clock,
  Deferred,
  FatalError,
  type Logger,
  microtask,
  Problems,
  type Timer,
  unlessAborted,
  unreachable,
} from '@quorate/base';
import { ClosedError } from '@quorate/client';
import type { LeaveMode, Replica, ReplicaStatus } from '@quorate/fleet';
import { StartError, type TableSource } from '@quorate/server';
import { restoreError } from './error-copy.ts';
import { type Batch, type BatchPort, FrameKind, FrameReader, FrameWriter } from './frames.ts';
import type { ApplicationEvent, Operation, ReplicaState, ThreadEvent } from './protocol.ts';
import { ThreadChannel } from './thread-channel.ts';
import type { HostContext } from './thread-host.ts';

/** The thread, as the application sees it. It keeps the process alive. */
export interface MemberThread extends BatchPort {
  /** Lets the process exit while the thread lives on. */
  unref(): void;
  /** Resolves when the thread has exited. */
  terminate(): Promise<void>;
  /** Returns whether a debugger can attach to the thread. */
  isInspected(): boolean;
}

export interface ThreadListener {
  receive(batch: Batch): void;
  /** Called after the last batch of a thread that exits without `terminate`. */
  exited(cause: Error): void;
}

export interface ThreadReplicaOptions extends Omit<HostContext, 'applicationStallMs'> {
  readonly clock: Clock;
  readonly tableSource: TableSource;
  /** Default: the member has no memory limit. */
  readonly memoryLimitBytes?: number | undefined;
  readonly startThread: (listener: ThreadListener) => MemberThread;
}

interface ThreadWatchdogOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns whether a debugger can attach, and so may have paused the thread. */
  readonly isInspected: () => boolean;
}

/** A responsive thread sends its state more often than this. */
const tickMs = 1_000;
/** Ticks without a batch that are tolerated. A starting thread also has to load its modules and open the store. */
const silentTicksMax = { starting: 60, running: 5 } as const;

const stalledMessage = "the member's thread is not responding, so calls wait: check the disk and the CPU load";
const stalledSolution = "the member's thread is responding again";

export class ThreadReplica implements Replica, ThreadListener {
  readonly channel: ThreadChannel;
  readonly #options: ThreadReplicaOptions;
  readonly #thread: MemberThread;
  readonly #writer: FrameWriter;
  readonly #watchdog: ThreadWatchdog;
  readonly #started = new Deferred<void>();
  readonly #closed = new Deferred<void>();
  #status: ReplicaStatus | undefined;
  #closing: Promise<void> | undefined;

  /** Resolves when the replica can serve calls. Unless the error is fatal, a failure ends the thread. */
  static async start(options: ThreadReplicaOptions): Promise<ThreadReplica> {
    const { stop, broken } = options;
    stop.throwIfAborted();
    const replica = new ThreadReplica(options);
    try {
      await unlessAborted(unlessAborted(replica.#started.promise, stop), broken);
      return replica;
    } catch (error) {
      await replica.close();
      throw error;
    }
  }

  private constructor(options: ThreadReplicaOptions) {
    this.#options = options;
    this.#thread = options.startThread(this);
    // Waiting for the next turn would put a task of the application before each request.
    const flush = (): void => this.#writer.flush();
    this.#writer = new FrameWriter(this.#thread, () => microtask(flush));
    this.channel = new ThreadChannel(options.clock, this.#writer, options.tableSource, options.memoryLimitBytes);
    const isInspected = (): boolean => this.#thread.isInspected();
    this.#watchdog = new ThreadWatchdog({ clock: options.clock, logger: options.logs.notices, isInspected });
    options.broken.addEventListener('abort', this.#abandon);
  }

  /** The last reported status. It names no leader while the thread cannot report a change. */
  get status(): ReplicaStatus {
    const status = this.#status!;
    return this.#watchdog.isStalled || this.#options.broken.aborted ? { ...status, leader: 0n } : status;
  }

  compacted(): Promise<void> {
    return this.#perform('compacted');
  }

  leave(mode: LeaveMode = 'leave'): Promise<void> {
    return this.#perform(mode);
  }

  /** Closes the replica and ends the thread. Does nothing after a fatal error, and rejects with a later one. */
  async close(): Promise<void> {
    if (this.#options.broken.aborted) return;
    this.#closing ??= this.#close();
    await this.#closing;
  }

  receive(batch: Batch): void {
    this.#watchdog.reset();
    for (const frame = new FrameReader(batch); frame.next(); ) {
      if (frame.kind !== FrameKind.event) {
        this.channel.receive(frame);
        continue;
      }
      try {
        this.#handle(frame.value as ThreadEvent);
      } catch (error) {
        // The application's logger or `onFatal` has thrown, which must not lose the other frames.
        this.#options.clock.soon(() => {
          throw error;
        });
      }
    }
  }

  exited(cause: Error): void {
    if (this.channel.state !== undefined) {
      this.#options.onFatal(new FatalError(`the member's thread has died: ${cause.message}`, {}, { cause }));
      return;
    }
    // It has not touched the data directory.
    this.#started.reject(
      Object.assign(new StartError(`cannot start the member's thread: ${cause.message}`), { cause }),
    );
    this.#closed.resolve();
  }

  #handle(event: ThreadEvent): void {
    const { logs, onFatal } = this.#options;
    switch (event.type) {
      case 'state':
        this.#emit('stateRead');
        this.#update(event.state);
        break;
      case 'log':
        this.#emit('logRead');
        if (event.fields === undefined) logs[event.name][event.level](event.message);
        else logs[event.name][event.level](event.message, { ...event.fields });
        break;
      case 'joined':
        logs.opened();
        break;
      case 'startFailed':
        this.#started.reject(restoreError(event.error));
        break;
      case 'fatal':
        onFatal(restoreError(event.error));
        break;
      case 'closed':
        if (event.error === undefined) this.#closed.resolve();
        else this.#closed.reject(restoreError(event.error));
        break;
      default:
        unreachable(event);
    }
  }

  #update(state: ReplicaState): void {
    const { status, obstacle } = state;
    this.channel.state = state;
    this.#options.onWait(typeof obstacle === 'object' ? restoreError(obstacle) : obstacle);
    if (status === undefined) return;
    // Under Jest, a cloned array is not an instance of the test's Array.
    this.#status = { ...status, clientPorts: [...status.clientPorts], metricsPorts: [...status.metricsPorts] };
    this.#watchdog.phase = 'running';
    this.#started.resolve();
  }

  async #perform(operation: Operation): Promise<void> {
    try {
      await this.channel.perform(operation);
    } catch (error) {
      this.#options.broken.throwIfAborted();
      throw this.#closing === undefined ? error : new ClosedError({ details: 'the member is closed', sent: true });
    }
  }

  async #close(): Promise<void> {
    const { broken } = this.#options;
    this.#emit('close');
    try {
      await unlessAborted(this.#closed.promise, broken);
    } finally {
      broken.removeEventListener('abort', this.#abandon);
      this.#abandon();
    }
    broken.throwIfAborted();
    await this.#thread.terminate();
  }

  /** Fails the calls, and stops waiting for the thread. */
  readonly #abandon = (): void => {
    this.#watchdog.stop();
    this.channel.stop();
    this.#thread.unref();
  };

  #emit(event: ApplicationEvent): void {
    this.#writer.writeValue(FrameKind.event, 0, event);
  }
}

/**
 * Detects and reports a member's thread that has stopped responding. It counts its own ticks instead
 * of elapsed time, so a blocked application or a suspended process adds one tick, however long it lasts.
 */
export class ThreadWatchdog {
  phase: keyof typeof silentTicksMax = 'starting';
  readonly #options: ThreadWatchdogOptions;
  readonly #problems: Problems;
  #silentTicks = 0;
  #timer: Timer;

  constructor(options: ThreadWatchdogOptions) {
    this.#options = options;
    this.#problems = new Problems(options);
    this.#timer = options.clock.after(tickMs, this.#tick);
  }

  get isStalled(): boolean {
    return this.#silentTicks > silentTicksMax[this.phase];
  }

  /** Records that a batch has arrived. */
  reset(): void {
    this.#silentTicks = 0;
  }

  stop(): void {
    this.#timer.cancel();
  }

  readonly #tick = (): void => {
    const { clock, isInspected } = this.#options;
    this.#timer = clock.after(tickMs, this.#tick);
    const facts = { silentMs: this.#silentTicks++ * tickMs };
    const isReported = this.isStalled && !isInspected();
    this.#problems.report(
      'thread',
      isReported
        ? { level: 'warn', message: stalledMessage, solution: stalledSolution, facts, repeatMs: 60_000 }
        : undefined,
    );
  };
}
