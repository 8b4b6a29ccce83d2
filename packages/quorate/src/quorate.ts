/**
 * `open` and the embedded member that it returns. The API is the client's, without a network hop,
 * and the guarantees are kvd's: an acknowledged write is durable on a quorum.
 */
import { unlessAborted, withSignal } from '@quorate/base';
import { type CallOptions, ClosedError, KvError } from '@quorate/client';
import { checkNames, deadlineError, limitNames, Services } from '@quorate/client/internal';
import type { CallSettings, ServiceMethod } from '@quorate/rpc';
import { TlsError } from '@quorate/rpc/tls';
import { type DataDir, nodeClock, nodeRandom } from '@quorate/runtime';
import { type Replica, ReplicaCaller, type Runtime, SharedReplica, StartError } from '@quorate/server';
import { withOwnMember } from './cluster-options.ts';
import { EmbeddedMember } from './embedded-member.ts';
import { lockDirectory } from './environment.ts';
import { logsOf } from './logger.ts';
import { checkOptions, type OpenOptions } from './options.ts';
import { RetryingCaller } from './retrying-caller.ts';
import { startShared } from './shared.ts';
import { startReplica } from './start-replica.ts';

/**
 * Opens a member in this process. Resolves when it has joined its cluster; a standalone member is
 * then writable. On failure, it releases all resources, including the data directory, and rejects
 * with:
 *
 * - StorageError if the directory is in use and not shared, or cannot be read or written;
 * - StartError if the cluster rejects the member or has no quorum within `timeoutMs`, or if the
 *   options conflict with those of a shared directory's owner;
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
  const missing = options.shared === true ? 'quorum, or no owner of the shared directory,' : 'quorum';
  const timeoutError = (): Error => new StartError(`no ${missing} was available within ${timeoutMs} ms`);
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
  const logs = logsOf(options.logger);
  const broken = new AbortController();
  const onFatal = (error: unknown): void => {
    // Report only the first fatal error.
    if (broken.signal.aborted) return;
    broken.abort(error);
    if (options.onFatal === undefined) throwUncaught(error);
    else options.onFatal(error);
  };
  const canLeave = options.cluster?.voters !== undefined;
  const context = { logs, stop, broken: broken.signal, onFatal, onRejected: onFatal, runtime };
  if (options.shared === true) {
    const replica = await startShared(options, context);
    return new Quorate({ replica, directory: undefined, broken: broken.signal, canLeave });
  }
  const locked = options.inMemory === true ? undefined : await lockDirectory(options.dataDir);
  const directory = locked?.directory;
  try {
    const replica = await startReplica(options, { ...context, directory });
    return new Quorate({ replica, directory, broken: broken.signal, canLeave });
  } catch (error) {
    if (!broken.signal.aborted) await locked?.abandon();
    throw error;
  }
}

/** Throws on a later turn of the event loop, so that no caller can catch the error. */
function throwUncaught(error: unknown): void {
  nodeClock.soon(() => {
    throw error;
  });
}

/** Serves the member's methods on a server that the application owns. */
interface ExternalServer {
  /** Fails in-flight and future calls. */
  stop(): void;
}

interface Parts {
  readonly replica: Replica;
  /** The directory to release after the replica has closed, if any. */
  readonly directory: DataDir | undefined;
  /** Aborted by a fatal error. */
  readonly broken: AbortSignal;
  /** Whether the replica belongs to a fleet. */
  readonly canLeave: boolean;
}

const leaveTimeoutMs = 30_000;

/**
 * An open embedded member. Keys and values are UTF-8 strings or bytes. Buffers that you pass may be
 * modified as soon as the call returns. Do not modify buffers that you receive, because watchers of
 * the same key share them.
 */
export class Quorate extends Services {
  readonly #parts: Parts;
  readonly #caller: RetryingCaller | ReplicaCaller;
  readonly #externalServers: ExternalServer[] = [];
  #closing: Promise<void> | undefined;

  /** @internal Use {@link open}. */
  constructor(parts: Parts) {
    const { replica, broken } = parts;
    const caller =
      replica instanceof EmbeddedMember
        ? new RetryingCaller(replica.clock, replica.methods, replica.usesRequestIds)
        : new ReplicaCaller(replica.channel, { clock: nodeClock, random: nodeRandom });
    super(caller);
    this.#parts = parts;
    this.#caller = caller;
    if (broken.aborted) this.#fail();
    else broken.addEventListener('abort', () => this.#fail());
  }

  /** This member's id in its cluster. */
  get memberId(): bigint {
    return this.#parts.replica.status.memberId;
  }

  /** The id of the cluster. */
  get clusterId(): bigint {
    return this.#parts.replica.status.clusterId;
  }

  /** The id of the leader as known to this member, or 0n if there is none. */
  get leader(): bigint {
    return this.#parts.replica.status.leader;
  }

  /**
   * False while another process owns the [shared](../embedding.md#several-processes) data directory
   * and runs the member. At most one handle of a directory is its owner.
   */
  get isOwner(): boolean {
    const { replica } = this.#parts;
    return !(replica instanceof SharedReplica) || replica.isOwner;
  }

  /**
   * True if this member currently considers itself the leader. All processes that share its
   * directory see the same value.
   */
  get isLeader(): boolean {
    const { leader, memberId } = this.#parts.replica.status;
    return leader !== 0n && leader === memberId;
  }

  /** The bound client ports, in the order of `listenClientUrls`. */
  get clientPorts(): readonly number[] {
    return this.#parts.replica.status.clientPorts;
  }

  /** The bound metrics ports, in the order of `listenMetricsUrls`. */
  get metricsPorts(): readonly number[] {
    return this.#parts.replica.status.metricsPorts;
  }

  /**
   * Compacts all history and keeps only the current values. Reads of older revisions, and watches
   * that start or lag there, fail afterward. Resolves when the space can be reused. Does nothing if
   * there is no history.
   */
  async compact(): Promise<void> {
    const { header } = await this.maintenance.status();
    try {
      // A second compaction is harmless, and a handle that can move must survive doing so.
      const retry = this.#caller instanceof ReplicaCaller ? 'always' : 'safe';
      await this.kv.compact(header!.revision, { physical: true }, { retry });
    } catch (error) {
      if (!(error instanceof KvError) || error.code !== 'compacted') throw error;
    }
    await this.#parts.replica.compacted();
  }

  /**
   * With `cluster.voters`, gives up this replica's seat before it shuts down for good. Resolves
   * once another replica has taken the seat, or promptly if this one has none. The replica then
   * holds no data, and remains a client that is never promoted. Call {@link close} next.
   *
   * Rejects with a timeout error after `timeoutMs` (default: 30 seconds) if no other replica is
   * available or there is no quorum. The replica keeps its seat and its data until a handover
   * becomes possible.
   */
  async leave(options: Pick<CallOptions, 'signal' | 'timeoutMs'> = {}): Promise<void> {
    checkNames('leave', options, limitNames);
    const { replica, broken } = this.#parts;
    broken.throwIfAborted();
    if (this.#closing !== undefined) throw new ClosedError({ details: 'the member is closed' });
    if (!this.#parts.canLeave)
      throw new TypeError('leave() needs cluster.voters; without it, use db.cluster.memberRemove()');
    const { signal, timeoutMs = leaveTimeoutMs } = options;
    const explanation = 'no other replica has taken the seat; that needs a replica without one, and a quorum';
    const timeoutError = (): Error => deadlineError({ endpoint: 'embedded', sent: true, explanation });
    const limits = { clock: nodeClock, signals: signal === undefined ? [] : [signal], timeoutMs, timeoutError };
    await withSignal(limits, (stop) => unlessAborted(replica.leave!(), stop));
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
    const { replica, broken } = this.#parts;
    if (this.#closing !== undefined || broken.aborted) throw new ClosedError({ details: 'the member is closed' });
    if (!(replica instanceof EmbeddedMember))
      throw new TypeError(
        'addServices needs a member that always runs in this process, so it cannot be combined with shared or ' +
          'cluster.voters; use listenClientUrls',
      );
    this.#externalServers.push(serve(replica.methods, replica.callSettings));
  }

  /** Stops serving after a fatal error. */
  #fail(): void {
    this.#caller.end(this.#parts.broken.reason);
    for (const external of this.#externalServers) external.stop();
  }

  async #close(): Promise<void> {
    const { replica, directory, broken } = this.#parts;
    if (broken.aborted) return;
    this.#caller.close();
    for (const external of this.#externalServers) external.stop();
    await replica.close();
    if (this.#caller instanceof RetryingCaller) this.#caller.closed();
    await directory?.release();
  }
}
