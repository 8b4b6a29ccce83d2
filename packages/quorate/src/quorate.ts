/**
 * `open` and the embedded member that it returns. The API is the client's, without a network hop,
 * and the guarantees are kvd's: an acknowledged write is durable on a quorum.
 */
import { Problems, silentMeter, unlessAborted, withSignal } from '@quorate/base';
import { ClosedError, KvError } from '@quorate/client';
import { Services } from '@quorate/client/internal';
import { type CallSettings, requestOverheadBytes, type ServiceMethod } from '@quorate/rpc';
import { TlsError } from '@quorate/rpc/tls';
import { type GuardedMethods, guardedMethods, nodeClock, PromMeter } from '@quorate/runtime';
import type { MemberServer } from '@quorate/runtime/serving';
import { Member, memberServices, type Runtime, StartError } from '@quorate/server';
import { findPeersOf, withOwnMember } from './cluster-options.ts';
import { createEnvironment, type Environment } from './environment.ts';
import { logsOf, type MemberLogs } from './logger.ts';
import { checkOptions, memberConfigOf, type OpenOptions, settingNames } from './options.ts';
import { hasPorts, makeServer } from './ports.ts';
import { RetryingCaller } from './retrying-caller.ts';

/**
 * Opens a member in this process. Resolves when it has joined its cluster; a standalone member is
 * then writable. On failure, it releases all resources, including the data directory, and rejects
 * with:
 *
 * - StorageError if the directory is in use, or cannot be read or written;
 * - StartError if the cluster rejects the member, or has no quorum within `timeoutMs`;
 * - CorruptionError if the files are corrupt, in which case nothing was changed;
 * - ListenError if a port cannot be bound;
 * - TypeError if an option is invalid;
 * - the reason of `signal` if it is aborted.
 *
 * @example
 * ```ts
 * const db = await open({ dataDir: 'data' });
 * await db.kv.put('hello', 'world');
 * await db.close();
 * ```
 */
export async function open(options: OpenOptions): Promise<Quorate> {
  try {
    checkOptions(options);
  } catch (error) {
    // Start the stack trace at the caller, where the mistake is.
    if (error instanceof Error) Error.captureStackTrace(error, open);
    throw error;
  }
  const { signal, timeoutMs } = options;
  const signals = signal === undefined ? [] : [signal];
  const timeoutError = (): Error => new StartError(`no quorum was available within ${timeoutMs} ms`);
  const limits = { clock: nodeClock, signals, timeoutMs, timeoutError };
  try {
    return await withSignal(limits, (stop) => openUntil(options, stop));
  } catch (error) {
    // An unusable certificate file is an invalid option.
    throw error instanceof TlsError ? new TypeError(error.message, { cause: error }) : error;
  }
}

/**
 * Like {@link open}, but without validation, and abortable through `stop`. Tests use `runtime` to
 * replace the member's dependencies.
 *
 * @internal
 */
export async function openUntil(
  given: OpenOptions,
  stop: AbortSignal,
  runtime: (usual: Runtime) => Runtime = (usual) => usual,
): Promise<Quorate> {
  const options = withOwnMember(given);
  const config = memberConfigOf(options);
  const { meter = hasPorts(options) ? new PromMeter({ processMetrics: true }) : silentMeter } = options;
  const logs = logsOf(options.logger);
  const broken = new AbortController();
  const onFatal = (error: unknown): void => {
    // Report only the first fatal error.
    if (broken.signal.aborted) return;
    broken.abort(error);
    if (options.onFatal === undefined) throwUncaught(error);
    else options.onFatal(error);
  };
  const usual = await createEnvironment(options, { logs, meter, onFatal, onRejected: onFatal });
  const changed = runtime(usual.runtime);
  const problems = new Problems(changed);
  const discovery = {
    findPeers: findPeersOf(options.cluster),
    startSignal: stop,
    startNotices: logs.notices,
    settingNames,
  };
  const environment = { ...usual, runtime: { ...changed, ...discovery, problems } };
  let server: MemberServer | undefined;
  let opened: Quorate | undefined;
  try {
    stop.throwIfAborted();
    server = await makeServer(options, config, environment);
    await server?.listen();
    const member = await Member.start(config, environment.runtime);
    const { clock } = environment.runtime;
    const calls = guardedMethods(member, memberServices(member), { clock, meter, guards: [] });
    const db = new Quorate({ environment, member, server, calls });
    opened = db;
    if (broken.signal.aborted) db.fail(broken.signal.reason);
    else broken.signal.addEventListener('abort', () => db.fail(broken.signal.reason));
    const known = published(member, logs);
    await unlessAborted(server?.serve(member, known) ?? known, AbortSignal.any([stop, broken.signal]));
    return db;
  } catch (error) {
    if (opened === undefined) {
      await server?.stop(undefined);
      await environment.runtime.peers.stop();
      await environment.abandon();
    } else await opened.close();
    throw error;
  }
}

/** Throws on a later turn of the event loop, so that no caller can catch the error. */
function throwUncaught(error: unknown): void {
  nodeClock.soon(() => {
    throw error;
  });
}

/** Interval between warnings about a slow startup. */
const waitingRepeatMs = 60_000;

/** Resolves when the member is published and can serve calls. Warns while that takes long. */
async function published(member: Member, logs: MemberLogs): Promise<void> {
  const waiting = new Problems({ clock: nodeClock, logger: logs.notices });
  const facts = { member: member.config.name };
  try {
    await member.published((missing) => {
      const what = missing === 'data' ? 'for this member to catch up' : 'for a quorum';
      waiting.report('open', {
        level: 'warn',
        message: `open() is still waiting ${what}`,
        facts,
        repeatMs: waitingRepeatMs,
      });
    });
    await member.promoted();
  } finally {
    logs.opened();
  }
}

/** Serves the member's methods on a server that the application owns. */
interface ExternalServer {
  /** Fails in-flight and future calls. */
  stop(): void;
}

interface Parts {
  readonly environment: Environment;
  readonly member: Member;
  /** The network server, or undefined if the member has no listeners. */
  readonly server: MemberServer | undefined;
  /** The RPC methods for in-process calls. */
  readonly calls: GuardedMethods;
}

/**
 * An open embedded member. Keys and values are UTF-8 strings or bytes. Buffers that you pass may be
 * modified as soon as the call returns. Do not modify buffers that you receive, because watchers of
 * the same key share them.
 */
export class Quorate extends Services {
  readonly #parts: Parts;
  readonly #caller: RetryingCaller;
  readonly #externalServers: ExternalServer[] = [];
  #closing: Promise<void> | undefined;
  #failed = false;

  /** @internal Use {@link open}. */
  constructor(parts: Parts) {
    const caller = new RetryingCaller(parts.environment.runtime.clock, parts.calls.methods);
    super(caller);
    this.#parts = parts;
    this.#caller = caller;
  }

  /** This member's id in its cluster. */
  get memberId(): bigint {
    return this.#parts.member.identity.memberId;
  }

  /** The id of the cluster. */
  get clusterId(): bigint {
    return this.#parts.member.identity.clusterId;
  }

  /** The id of the leader as known to this member, or 0n if there is none. */
  get leader(): bigint {
    return this.#parts.member.leadership.leader;
  }

  /** True if this member currently considers itself the leader. */
  get isLeader(): boolean {
    return this.leader === this.memberId;
  }

  /** The bound client ports, in the order of `listenClientUrls`. */
  get clientPorts(): readonly number[] {
    return this.#parts.server?.clientPorts ?? [];
  }

  /** The bound metrics ports, in the order of `listenMetricsUrls`. */
  get metricsPorts(): readonly number[] {
    return this.#parts.server?.metricsPorts ?? [];
  }

  /**
   * Compacts all history and keeps only the current values. Reads of older revisions, and watches
   * that start or lag there, fail afterward. Resolves when the space can be reused. Does nothing if
   * there is no history.
   */
  async compact(): Promise<void> {
    const { header } = await this.maintenance.status();
    try {
      await this.kv.compact(header!.revision, { physical: true });
    } catch (error) {
      if (!(error instanceof KvError) || error.code !== 'compacted') throw error;
    }
    await this.#parts.member.compacted();
  }

  /**
   * Closes the member: ends watch and election loops, transfers leadership, rejects calls in flight
   * with ClosedError, flushes applied state and releases the data directory. A write rejected by
   * this may still have been applied; acknowledged writes are durable. It is safe to call
   * repeatedly. After a fatal error it only ends the calls; see `onFatal`.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Closes the member at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Passes the member's methods to `serve`, and stops the result with the member. */
  serveThrough(serve: (methods: readonly ServiceMethod[], settings: CallSettings) => ExternalServer): void {
    if (this.#closing !== undefined || this.#failed) throw new ClosedError({ details: 'the member is closed' });
    const { calls, environment, member } = this.#parts;
    const { clock, logger } = environment.runtime;
    const receiveBytesMax = member.config.maxRequestBytes + requestOverheadBytes;
    this.#externalServers.push(serve(calls.methods, { clock, logger, receiveBytesMax }));
  }

  /** @internal Stops serving after a fatal error. */
  fail(error: unknown): void {
    this.#failed = true;
    this.#caller.end(error);
    for (const external of this.#externalServers) external.stop();
    this.#parts.calls.stop();
    // Disconnect, so that the other members elect a new leader instead of waiting for this one.
    void this.#parts.environment.runtime.peers.stop();
    void this.#parts.server?.stop(undefined, 0);
  }

  async #close(): Promise<void> {
    if (this.#failed) return;
    const { member, server, environment, calls } = this.#parts;
    this.#caller.close();
    for (const external of this.#externalServers) external.stop();
    await (server === undefined ? member.stop() : server.stop(member));
    this.#caller.closed();
    calls.stop();
    await environment.release();
  }
}
