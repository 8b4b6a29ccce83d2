/**
 * Multiplexes a client's watches over one stream, plus a second one for watches that require a
 * leader, because that is stream metadata. When a stream breaks, its watches are recreated on a new
 * one at their resume revisions. A request above a server's size limit ends its whole stream, so a
 * watch with a very large key gets a dedicated stream.
 *
 * A watch with a slow reader is canceled on the member and recreated later with a new id; responses
 * for its old id are dropped.
 */
import {
  KvError,
  kvErrorCodeOf,
  ResponseHeader,
  Status,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
  watchService,
} from '@quorate/proto';
import { isConnectionLost } from '../calls/bidi.ts';
import type { BidiCall, Caller } from '../calls/caller.ts';
import type { Bytes } from '../common/bytes.ts';
import { CompactedError, endedByMember, StoreReplacedError, WatchCanceledError } from '../common/errors.ts';
import { CreateRequests } from './create-requests.ts';
import { ProgressRequests, type WatchOrigin } from './progress-requests.ts';
import { areFromDifferentClusters, StoreCheck } from './store-check.ts';
import { parseWatchOptions, type Watcher, type WatchOptions, watchRequest } from './watch.ts';
import { type WatchHost, WatchState } from './watch-state.ts';

type Call = BidiCall<WatchRequest, WatchResponse>;

/** An open stream, with the owners of its two kinds of request. */
interface OpenStream {
  readonly call: Call;
  readonly creates: CreateRequests;
  readonly progress: ProgressRequests;
}

interface AcceptedWatch extends WatchOrigin {
  readonly watch: WatchState;
}

const { watch: watchMethod } = watchService.methods;

/**
 * The largest key range that shares a stream. etcd and kvd accept messages of 512 KiB whatever their
 * request limit, which leaves room for the prefix of a namespace.
 */
const sharedRangeBytesMax = 256 * 1024;

/** The watch id of a response that addresses the whole stream, or no watch. */
const noWatch = -1n;

/** The watches of one client. */
export class Watches {
  readonly #caller: Caller;
  readonly #plain: SharedStream;
  readonly #withLeader: SharedStream;

  constructor(caller: Caller) {
    this.#caller = caller;
    this.#plain = new SharedStream(caller, false);
    this.#withLeader = new SharedStream(caller, true);
  }

  watch(key: Bytes, given: WatchOptions = {}): Watcher {
    const options = parseWatchOptions(given);
    options.signal?.throwIfAborted();
    const request = watchRequest(key, options, this.#caller.acceptsLargeResponses !== true);
    const stream = this.#streamFor(request, options.requireLeader === true);
    const watch = new WatchState(request, options, stream);
    stream.add(watch);
    return watch;
  }

  #streamFor({ key, rangeEnd }: WatchCreateRequest, requireLeader: boolean): SharedStream {
    if (key.length + rangeEnd.length > sharedRangeBytesMax) return new SharedStream(this.#caller, requireLeader);
    return requireLeader ? this.#withLeader : this.#plain;
  }
}

class SharedStream implements WatchHost {
  readonly #caller: Caller;
  readonly #requireLeader: boolean;
  readonly #watches = new Set<WatchState>();
  readonly #byId = new Map<bigint, AcceptedWatch>();
  readonly #ids = new Map<WatchState, bigint>();
  /** Endpoints that reported no leader since the last create response. */
  readonly #leaderless = new Set<string>();
  /** True when every endpoint has reported no leader or was unreachable. */
  #isLeaderless = false;
  #open: OpenStream | undefined;
  #isRunning = false;
  readonly #check: StoreCheck;
  /** Aborts the current stream or connection attempt when no watches remain. */
  #attempt = new AbortController();

  constructor(caller: Caller, requireLeader: boolean) {
    this.#caller = caller;
    this.#requireLeader = requireLeader;
    this.#check = new StoreCheck(caller, (...found) => this.#replaced(...found));
  }

  get endpoint(): string | undefined {
    return this.#open?.call.endpoint;
  }

  add(watch: WatchState): void {
    watch.storeReplacedAtMs = this.#caller.storeReplacedAtMs ?? 0;
    this.#watches.add(watch);
    this.#create(watch);
    if (!this.#isRunning) void this.#run();
  }

  full(watch: WatchState): void {
    this.#withdraw(watch);
  }

  drained(watch: WatchState): void {
    this.#create(watch);
  }

  wantsProgress(): void {
    this.#open?.progress.request();
  }

  cannotAdvance(revision: number): boolean {
    return this.#open?.progress.cannotAdvance(revision) === true;
  }

  left(watch: WatchState): void {
    this.#watches.delete(watch);
    this.#withdraw(watch);
    if (this.#watches.size === 0) this.#attempt.abort();
  }

  /** Reopens the stream for as long as there are watches. */
  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#watches.size > 0) {
      this.#attempt = new AbortController();
      const failure = await this.#serve();
      this.#forget();
      const isFatal = failure !== undefined && !this.#isResumable(failure);
      for (const watch of [...this.#watches]) {
        const reason = watch.reasonNotToResume();
        if (reason !== undefined && !isFatal && this.#watches.delete(watch)) watch.fail(reason.error);
      }
      if (isFatal) this.#failAll(failure);
    }
    this.#isRunning = false;
  }

  /** Runs one stream. Returns the error that ended it, or undefined if no watch is left. */
  async #serve(): Promise<unknown> {
    const { signal } = this.#attempt;
    let call: Call | undefined;
    try {
      call = await this.#caller.bidiStream(watchMethod, { signal, requireLeader: this.#requireLeader });
      this.#begin(call);
      for await (const response of call.responses) this.#receive(response);
    } catch (error) {
      if (signal.aborted) return undefined;
      if (call !== undefined && isNoLeader(error)) this.#noLeaderAt(call.endpoint);
      return error;
    }
    // A healthy member never ends the stream, so move to another one.
    const failure = endedByMember(call.endpoint);
    call.cancel(failure);
    return failure;
  }

  /**
   * Endpoints are tried round robin, so a repeated one means that all others have no leader or are
   * unreachable.
   */
  #noLeaderAt(endpoint: string): void {
    this.#isLeaderless = this.#leaderless.has(endpoint);
    this.#leaderless.add(endpoint);
    if (this.#leaderless.size >= this.#caller.endpoints.length) this.#isLeaderless = true;
  }

  #begin(call: Call): void {
    const { clock } = this.#caller;
    const progress = new ProgressRequests(call, clock);
    this.#open = { call, progress, creates: new CreateRequests(call, clock, progress) };
    for (const watch of this.#watches) this.#create(watch);
  }

  /** Detaches all watches from a stream that has ended. */
  #forget(): void {
    this.#open?.creates.close();
    this.#open?.progress.close();
    this.#open = undefined;
    this.#byId.clear();
    this.#ids.clear();
    this.#check.forget();
    for (const watch of this.#watches) watch.detach();
  }

  #create(watch: WatchState): void {
    if (!watch.isFull) this.#open?.creates.add(watch);
  }

  /** Cancels the watch on the member, now or as soon as its id is known. */
  #withdraw(watch: WatchState): void {
    watch.detach();
    this.#open?.creates.withdraw(watch);
    const id = this.#ids.get(watch);
    if (id !== undefined) this.#cancel(id);
  }

  #cancel(id: bigint): void {
    const watch = this.#byId.get(id)?.watch;
    this.#byId.delete(id);
    if (watch !== undefined) this.#ids.delete(watch);
    this.#open?.call.send({ cancelRequest: { watchId: id } });
  }

  #receive(response: WatchResponse): void {
    if (response.created) {
      this.#created(response);
      return;
    }
    if (response.watchId === noWatch) {
      this.#progressed(response);
      return;
    }
    const watch = this.#byId.get(response.watchId)?.watch;
    if (watch === undefined) return;
    if (response.canceled) this.#reject(watch, response);
    else watch.receive(response);
  }

  #progressed(response: WatchResponse): void {
    const { progress } = this.#open!;
    const header = ResponseHeader.create(response.header);
    progress.progressReceived(header.revision);
    let isStillWanted = false;
    for (const accepted of this.#byId.values()) {
      const { watch } = accepted;
      watch.streamProgress(header, progress.coverage(accepted, header.revision));
      isStillWanted ||= watch.awaitsProgress;
    }
    if (isStillWanted) progress.request();
  }

  #created(response: WatchResponse): void {
    const { creates, progress } = this.#open!;
    this.#foundLeader();
    progress.createReceived();
    const { watch, requestCount = 0 } = creates.match(response) ?? {};
    if (response.canceled) {
      if (watch !== undefined) this.#reject(watch, response);
      return;
    }
    if (watch === undefined) {
      this.#cancel(response.watchId);
      return;
    }
    this.#byId.set(response.watchId, { watch, requestCount, revision: response.header?.revision ?? 0 });
    this.#ids.set(watch, response.watchId);
    const { newest } = watch;
    const { header } = response;
    const { storeReplacedAtMs = 0 } = this.#caller;
    watch.store.observe(response.storeIdentity);
    if (watch.store.isReplaced || (watch.hasPosition && storeReplacedAtMs > watch.storeReplacedAtMs)) {
      this.#replaced(watch, newest?.revision ?? watch.createRequest().startRevision - 1, ResponseHeader.create(header));
      return;
    }
    watch.storeReplacedAtMs = storeReplacedAtMs;
    watch.accept(header);
    if (newest === undefined || header === undefined) return;
    if (areFromDifferentClusters(header, newest)) this.#replaced(watch, newest.revision, header);
    else if (header.revision < newest.revision) this.#check.verify(watch, newest.revision);
  }

  /** Fails a watch because the cluster was wiped, restored or recovered. */
  #replaced(watch: WatchState, seenRevision: number, header: ResponseHeader): void {
    this.#fail(watch, new StoreReplacedError(header, seenRevision));
  }

  #reject(watch: WatchState, response: WatchResponse): void {
    const reason = cancellationError(response);
    // The watch will be recreated on the next stream.
    if (reason instanceof KvError && this.#open?.call.refused?.(reason) === true) return;
    this.#fail(watch, reason);
  }

  #fail(watch: WatchState, error: Error): void {
    if (!this.#watches.delete(watch)) return;
    // etcd keeps even a compacted watch until it is canceled, and sends no progress on its stream until then.
    this.#withdraw(watch);
    watch.fail(error);
    if (this.#watches.size === 0) this.#attempt.abort();
  }

  #isResumable(failure: unknown): boolean {
    if (isNoLeader(failure)) return !this.#requireLeader || !this.#isLeaderless;
    if (isConnectionLost(failure)) return true;
    if (!(failure instanceof KvError)) return false;
    // A member cancels its watches when it shuts down.
    return failure.status === Status.UNAVAILABLE || failure.code === 'watchCanceled';
  }

  #foundLeader(): void {
    this.#leaderless.clear();
    this.#isLeaderless = false;
  }

  #failAll(failure: unknown): void {
    this.#foundLeader();
    const failed = [...this.#watches];
    this.#watches.clear();
    for (const watch of failed) watch.fail(failure);
  }
}

function isNoLeader(failure: unknown): boolean {
  return failure instanceof KvError && failure.code === 'noLeader';
}

/** Returns the error for a watch that a member rejected or canceled. */
function cancellationError({ header, compactRevision, cancelReason }: WatchResponse): Error {
  if (compactRevision !== 0) {
    const error = new CompactedError(compactRevision, header);
    if (cancelReason !== '') error.message = cancelReason;
    return error;
  }
  const text = cancelReason.replace(/^rpc error: code = \w+ desc = /, '');
  const code = kvErrorCodeOf(text);
  return code === undefined ? new WatchCanceledError(text) : new KvError(code);
}
