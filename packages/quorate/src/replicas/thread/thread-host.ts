/** Runs a replica in this thread for the application in another: starts it, reports on it and closes it. */
import type { Clock, LogFields, Logger, Timer } from '@quorate/base';
import type { Replica, ReplicaStatus } from '@quorate/fleet';
import { CallRelay } from './call-relay.ts';
import { copyError, type ErrorCopy } from './error-copy.ts';
import { type Batch, type BatchPort, FrameKind, FrameReader, FrameWriter } from './frames.ts';
import type { ApplicationEvent, LogEvent, LogLevel, LogName, ReplicaState, ThreadEvent } from './protocol.ts';

/** The application, as the thread sees it. */
export interface ApplicationPort extends BatchPort {
  /** Calls `fn` once the current callback and its microtasks have run. */
  afterTurn(fn: () => void): void;
}

/** What a replica gets instead of the application's callbacks and signals. */
export interface HostContext {
  readonly logs: Readonly<Record<LogName, Logger>> & { opened(): void };
  readonly stop: AbortSignal;
  readonly broken: AbortSignal;
  readonly onFatal: (error: unknown) => void;
  readonly onWait: (obstacle: string | Error | undefined) => void;
  /** Returns how long the application has failed to respond, in milliseconds. */
  readonly applicationStallMs: () => number;
}

export interface ThreadHostOptions {
  readonly clock: Clock;
  readonly port: ApplicationPort;
  /** Whether the application has a logger, and so wants more than warnings and errors. */
  readonly hasLogger: boolean;
  readonly start: (context: HostContext) => Promise<Replica>;
  /** Called once the replica has closed or failed to start, unless there was a fatal error. */
  readonly release: () => Promise<void>;
}

/** How often the state is checked for changes while nothing else is sent. */
const pollIntervalMs = 100;
/** An unchanged state is sent this often, so that each side learns whether the other responds. */
const heartbeatMs = 500;

/** Unread log messages beyond which each level is dropped. */
export const unreadLogsMax: Readonly<Record<LogLevel, number>> = { debug: 500, info: 500, warn: 1_000, error: 1_500 };

export class ThreadHost {
  readonly #options: ThreadHostOptions;
  readonly #writer: FrameWriter;
  readonly #logs: LogRelay;
  readonly #stop = new AbortController();
  readonly #broken = new AbortController();
  readonly #starting: Promise<void>;
  #replica: Replica | undefined;
  #calls: CallRelay | undefined;
  #obstacle: ReplicaState['obstacle'];
  #published: { readonly state: ReplicaState; readonly atMs: number } | undefined;
  /** When the oldest state that the application has not acknowledged was sent. */
  #unreadSinceMs: number | undefined;
  #timer: Timer | undefined;

  constructor(options: ThreadHostOptions) {
    const { port, hasLogger } = options;
    this.#options = options;
    this.#writer = new FrameWriter(port, () => port.afterTurn(this.#flush));
    this.#logs = new LogRelay((event) => this.#emit(event), hasLogger);
    this.#poll();
    // The first batch tells the application that the files may be in use from now on.
    this.#writer.flush();
    this.#starting = this.#start();
  }

  receive(batch: Batch): void {
    for (const frame = new FrameReader(batch); frame.next(); ) {
      if (frame.kind === FrameKind.event) this.#handle(frame.value as ApplicationEvent);
      else this.#calls!.receive(frame);
    }
  }

  #handle(event: ApplicationEvent): void {
    if (event === 'logRead') this.#logs.acknowledge();
    else if (event === 'stateRead') this.#unreadSinceMs = undefined;
    else void this.#close();
  }

  async #start(): Promise<void> {
    const { clock, start } = this.#options;
    const logs = this.#logs;
    try {
      const replica = await start({
        logs: {
          logger: logs.logger('logger'),
          notices: logs.logger('notices'),
          peers: logs.logger('peers'),
          opened: () => this.#emit({ type: 'joined' }),
        },
        stop: this.#stop.signal,
        broken: this.#broken.signal,
        onFatal: (error) => this.#fail(error),
        onWait: (obstacle) => {
          this.#obstacle = typeof obstacle === 'object' ? copyError(obstacle) : obstacle;
          this.#publish(false);
        },
        applicationStallMs: () => (this.#unreadSinceMs === undefined ? 0 : clock.nowMs() - this.#unreadSinceMs),
      });
      this.#replica = replica;
      this.#calls = new CallRelay(replica, this.#writer);
      this.#publish(false);
    } catch (error) {
      this.#emit({ type: 'startFailed', error: copyError(error) });
    }
  }

  /** The thread stays alive, because its exit would close the store, which may sync it again. */
  #fail(error: unknown): void {
    if (this.#broken.signal.aborted) return;
    this.#timer?.cancel();
    this.#emit({ type: 'fatal', error: copyError(error) });
    this.#broken.abort(error);
  }

  async #close(): Promise<void> {
    const broken = this.#broken.signal;
    let error: ErrorCopy | undefined;
    if (this.#replica === undefined) this.#stop.abort(new Error('the startup was aborted'));
    await this.#starting;
    try {
      await this.#replica?.close();
      if (!broken.aborted) await this.#options.release();
    } catch (thrown) {
      error = copyError(thrown);
    }
    this.#timer?.cancel();
    this.#emit({ type: 'closed', error });
  }

  #poll(): void {
    const { clock } = this.#options;
    this.#timer = clock.after(pollIntervalMs, () => this.#poll());
    // A blocked application gets only the newest state, once it reads again.
    if (this.#unreadSinceMs === undefined) this.#publish(clock.nowMs() - (this.#published?.atMs ?? 0) >= heartbeatMs);
  }

  /** A caller that resumes after a response finds a state that is at least as new. */
  readonly #flush = (): void => {
    this.#publish(false);
    this.#writer.flush();
  };

  #publish(evenIfUnchanged: boolean): void {
    const channel = this.#replica?.channel;
    const state: ReplicaState = {
      status: this.#replica?.status,
      obstacle: this.#obstacle,
      isConnected: channel?.isConnected === true,
      carriesAnyPath: channel?.carriesAnyPath === true,
      hasMember: channel?.inProcess !== undefined,
    };
    if (!evenIfUnchanged && this.#published !== undefined && isSameState(state, this.#published.state)) return;
    const atMs = this.#options.clock.nowMs();
    this.#published = { state, atMs };
    this.#unreadSinceMs ??= atMs;
    this.#emit({ type: 'state', state });
  }

  #emit(event: ThreadEvent): void {
    this.#writer.writeValue(FrameKind.event, 0, event);
  }
}

/** Passes a member's log to the application's thread, and drops messages while that is far behind. */
class LogRelay {
  readonly #send: (event: LogEvent) => void;
  readonly #isVerbose: boolean;
  #unread = 0;
  #dropped = 0;

  /** Without `isVerbose`, only warnings and errors are sent. */
  constructor(send: (event: LogEvent) => void, isVerbose: boolean) {
    this.#send = send;
    this.#isVerbose = isVerbose;
  }

  logger(name: LogName, always?: LogFields): Logger {
    const to = (level: LogLevel) => (message: string, fields?: LogFields) => {
      if (this.#isVerbose || level === 'warn' || level === 'error')
        this.#log({
          type: 'log',
          name,
          level,
          message,
          fields: always === undefined ? fields : { ...always, ...fields },
        });
    };
    const more = (fields: LogFields): Logger => this.logger(name, { ...always, ...fields });
    return { debug: to('debug'), info: to('info'), warn: to('warn'), error: to('error'), with: more };
  }

  /** Records that the application has read one message. */
  acknowledge(): void {
    if (--this.#unread > 0 || this.#dropped === 0) return;
    const count = this.#dropped;
    this.#dropped = 0;
    this.logger('notices').warn('dropped log messages while the event loop of the application was blocked', { count });
  }

  #log(event: LogEvent): void {
    if (this.#unread >= unreadLogsMax[event.level]) {
      this.#dropped++;
      return;
    }
    this.#unread++;
    this.#send(event);
  }
}

function isSameState(a: ReplicaState, b: ReplicaState): boolean {
  return (
    a.obstacle === b.obstacle &&
    a.isConnected === b.isConnected &&
    a.carriesAnyPath === b.carriesAnyPath &&
    a.hasMember === b.hasMember &&
    (a.status === undefined || b.status === undefined ? a.status === b.status : isSameStatus(a.status, b.status))
  );
}

function isSameStatus(a: ReplicaStatus, b: ReplicaStatus): boolean {
  return (
    a.leader === b.leader &&
    a.memberId === b.memberId &&
    a.clusterId === b.clusterId &&
    a.storeReplacedAtMs === b.storeReplacedAtMs &&
    areSamePorts(a.clientPorts, b.clientPorts) &&
    areSamePorts(a.metricsPorts, b.metricsPorts)
  );
}

function areSamePorts(a: readonly number[], b: readonly number[]): boolean {
  return a.length === b.length && a.every((port, i) => port === b[i]);
}
