/**
 * The application's channel to a replica in another thread. Deadlines and aborts take effect here,
 * so they do not depend on that thread.
 */
import { type Clock, Fifo, type Timer, TransientMap } from '@quorate/base';
import { RpcError } from '@quorate/client';
import {
  type Attempt,
  type AttemptListener,
  type BidiStream,
  type Channel,
  deadlineError,
  embeddedEndpoint as endpoint,
  type InProcessChannel,
  Mailbox,
} from '@quorate/client/internal';
import { emptyBytes, orderedWritePaths, Status } from '@quorate/proto';
import { DirectReader, type TableGrant, type TableRenewal, type TableSource } from '@quorate/server';
import { type ErrorCopy, restoreError } from './error-copy.ts';
import { FrameKind, type FrameReader, type FrameWriter } from './frames.ts';
import {
  flagsOf,
  type Operation,
  type ReplicaState,
  renewTablePath,
  streamWindowBytes,
  windowBytesOf,
} from './protocol.ts';

/** The thread gets a copy of each request, so further writes wait here. One write may exceed it. */
export const writeWindowBytes: number = 16 * 1024 * 1024;
/** The fraction of a memory limit that the window may take, like the member's pool of requests. */
const writeWindowShare = 1 / 32;
/** The estimated memory of the messages that start and cancel a call, apart from its request. */
const canceledOverheadBytes = 1024;
/** Keeps IDs small integers. */
const idMask = 2 ** 30 - 1;
/** The protobuf tag of a response's header: field 1, length-delimited. */
const headerTag = 0x0a;

interface Path {
  readonly number: number;
  readonly isWrite: boolean;
}

/** Receives the outcome of a call. */
interface Receiver {
  /** Takes the response of a unary call, or a message of a stream. */
  push(bytes: Buffer): void;
  fail(error: unknown): void;
  end?(): void;
}

interface Call {
  readonly id: number;
  readonly kind: FrameKind;
  readonly path: Path;
  readonly request: Buffer;
  readonly attempt: Attempt;
  readonly receiver: Receiver;
  /** See `DirectReader.messageCount`. */
  readonly messageCount: number;
  isSent: boolean;
  deadlineMs: number;
  timer: Timer | undefined;
  onAbort: (() => void) | undefined;
}

export class ThreadChannel implements Channel, InProcessChannel {
  readonly copiesRequests = true;
  readonly localStore: DirectReader;
  /** The last state that the thread has reported. */
  state: ReplicaState | undefined;
  readonly #clock: Clock;
  readonly #writer: FrameWriter;
  readonly #paths = new Map<string, Path>();
  readonly #calls = new TransientMap<number, Call>();
  readonly #waitingWrites = new WaitingCalls(this.#calls);
  /** The other calls with a single request, which wait only while canceled calls fill the whole window. */
  readonly #waitingReads = new WaitingCalls(this.#calls);
  readonly #writeWindowBytes: number;
  /** The writes that were sent and have no response yet, plus `#canceledBytes`. */
  #usedWindowBytes = 0;
  /** The canceled calls that may still be in the port, because the thread has not acknowledged them. */
  #canceledBytes = 0;
  #lastId = 0;
  #isStopped = false;

  constructor(
    clock: Clock,
    writer: FrameWriter,
    source: TableSource,
    memoryLimitBytes: number = Number.POSITIVE_INFINITY,
  ) {
    this.#clock = clock;
    this.#writer = writer;
    this.#writeWindowBytes = Math.min(writeWindowBytes, writeWindowShare * memoryLimitBytes);
    this.localStore = new DirectReader({ clock, source, renew: (reads) => this.#renewTable(reads), isOwner: true });
  }

  get isConnected(): boolean {
    return !this.#isStopped && this.state?.isConnected === true;
  }

  get carriesAnyPath(): boolean {
    return this.state?.carriesAnyPath === true;
  }

  get inProcess(): InProcessChannel | undefined {
    return this.state?.hasMember === true ? this : undefined;
  }

  async connect(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    if (!this.isConnected && !this.#isStopped) await this.perform('connect', timeoutMs, signal);
  }

  async perform(operation: Operation, timeoutMs?: number, signal?: AbortSignal): Promise<void> {
    await this.unary(operation, emptyBytes, { timeoutMs, signal, metadata: {} });
  }

  unary(path: string, request: Buffer, attempt: Attempt): Promise<Buffer> {
    return new Promise((push, fail) => this.#start(FrameKind.unary, path, request, attempt, { push, fail }));
  }

  call(path: string, request: Buffer, attempt: Attempt, listener: AttemptListener): Promise<unknown> {
    const receiver = new DecodedResponse(listener);
    this.#start(FrameKind.unary, path, request, attempt, receiver);
    return receiver.promise;
  }

  serverStream(path: string, request: Buffer, attempt: Attempt): AsyncIterable<Buffer> {
    return this.#stream(FrameKind.serverStream, path, request, attempt).responses;
  }

  bidiStream(path: string, attempt: Attempt): BidiStream {
    return this.#stream(FrameKind.bidiStream, path, emptyBytes, attempt);
  }

  /** Does nothing, because the channel lives as long as the thread. See {@link stop}. */
  close(): void {}

  /** Fails all current and future calls with UNAVAILABLE. */
  stop(): void {
    this.#isStopped = true;
    this.localStore.close();
    for (const call of [...this.#calls.values()]) {
      this.#forget(call);
      call.receiver.fail(stoppedError(call.isSent));
    }
  }

  /** Handles a frame of a call. */
  receive(frame: FrameReader): void {
    const { kind, id } = frame;
    if (kind === FrameKind.message) this.localStore.receivedMessage();
    if (kind === FrameKind.heldResponse) this.#writer.write(FrameKind.close, id);
    const call = this.#calls.get(id);
    if (call === undefined) {
      if (kind === FrameKind.canceled) this.#releaseCanceled(frame.amount);
      return;
    }
    if (kind !== FrameKind.message) {
      this.localStore.receivedResponse(call.messageCount);
      this.#forget(call);
      if (call.path.isWrite) this.#releaseWindow(call.request.length);
    }
    if (kind === FrameKind.failure) call.receiver.fail(restoreError(frame.value as ErrorCopy));
    else if (kind === FrameKind.grant) call.receiver.push(frame.value as Buffer);
    else if (kind === FrameKind.end) call.receiver.end?.();
    else {
      const { payload } = frame;
      call.receiver.push(call.path.isWrite && isHeaderOnly(payload) ? payload : frame.isolatedPayload());
    }
  }

  /** The response is a value instead of bytes, because it may have shared memory. */
  #renewTable(reads: TableRenewal): Promise<TableGrant> {
    const attempt = { timeoutMs: undefined, signal: undefined, metadata: {} };
    return this.unary(renewTablePath, Buffer.from(JSON.stringify(reads)), attempt);
  }

  #stream(kind: FrameKind, path: string, request: Buffer, attempt: Attempt): BidiStream {
    const write = (frameKind: FrameKind, payload?: Buffer, amount?: number): void => {
      if (this.#isOpen(call)) this.#writer.write(frameKind, call.id, payload, amount);
    };
    let readBytes = 0;
    const onTake = (response: Buffer): void => {
      readBytes += windowBytesOf(response);
      if (readBytes < streamWindowBytes / 2) return;
      write(FrameKind.credit, undefined, readBytes);
      readBytes = 0;
    };
    const responses = new Mailbox<Buffer>({ onTake, onLeave: () => this.#cancel(call) });
    const call = this.#start(kind, path, request, attempt, responses);
    return {
      responses,
      send: (message) => write(FrameKind.message, message),
      end: () => write(FrameKind.end),
      cancel: () => {
        responses.drop();
        this.#cancel(call);
      },
    };
  }

  #start(kind: FrameKind, pathName: string, request: Buffer, attempt: Attempt, receiver: Receiver): Call {
    const { signal, timeoutMs } = attempt;
    const path = this.#paths.get(pathName) ?? this.#define(pathName);
    const call: Call = {
      id: this.#nextId(),
      kind,
      path,
      request,
      attempt,
      receiver,
      messageCount: this.localStore.messageCount,
      isSent: false,
      deadlineMs: Number.NaN,
      timer: undefined,
      onAbort: undefined,
    };
    if (signal?.aborted === true || this.#isStopped) {
      receiver.fail(signal?.aborted === true ? signal.reason : stoppedError(false));
      return call;
    }
    this.#calls.set(call.id, call);
    if (kind !== FrameKind.unary) this.localStore.streams.add(call);
    if (signal !== undefined || timeoutMs !== undefined) this.#limit(call);
    // Calls wait only while the window is full, so one that finds it open overtakes none.
    const usedBytes = path.isWrite ? this.#usedWindowBytes : this.#canceledBytes;
    if (usedBytes < this.#writeWindowBytes || kind === FrameKind.bidiStream) this.#send(call, timeoutMs ?? Number.NaN);
    else this.#queueOf(call).push(call);
    return call;
  }

  #define(name: string): Path {
    const path = { number: this.#paths.size, isWrite: orderedWritePaths.has(name) };
    this.#paths.set(name, path);
    this.#writer.write(FrameKind.path, 0, Buffer.from(name));
    return path;
  }

  #nextId(): number {
    do this.#lastId = (this.#lastId + 1) & idMask;
    while (this.#calls.has(this.#lastId));
    return this.#lastId;
  }

  // A separate method, because its closures would make every call allocate their scope.
  #limit(call: Call): void {
    const { signal, timeoutMs } = call.attempt;
    const drop = (error: unknown): void => {
      this.#cancel(call);
      call.receiver.fail(error);
    };
    if (signal !== undefined) {
      // V8 allocates a function literal in the old generation if it is assigned to a property.
      const onAbort = (): void => drop(signal.reason);
      signal.addEventListener('abort', onAbort);
      call.onAbort = onAbort;
    }
    if (timeoutMs === undefined) return;
    call.deadlineMs = this.#clock.nowMs() + timeoutMs;
    call.timer = this.#clock.after(timeoutMs, () => drop(deadlineError({ endpoint, sent: call.isSent })));
  }

  #send(call: Call, timeoutMs: number): void {
    const { path, request } = call;
    call.isSent = true;
    if (path.isWrite) this.#usedWindowBytes += request.length;
    this.#writer.write(call.kind, call.id, request, timeoutMs, path.number, flagsOf(call.attempt.metadata));
  }

  #isOpen(call: Call): boolean {
    return this.#calls.get(call.id) === call;
  }

  #cancel(call: Call): void {
    if (!this.#isOpen(call)) return;
    this.#forget(call);
    if (!call.isSent) {
      this.#queueOf(call).prune();
      return;
    }
    // A posted message cannot be taken back, so the call stays in the window until the thread has read it.
    const sizeBytes = call.request.length + canceledOverheadBytes;
    this.#canceledBytes += sizeBytes;
    this.#usedWindowBytes += call.path.isWrite ? canceledOverheadBytes : sizeBytes;
    this.#writer.write(FrameKind.close, call.id, undefined, sizeBytes);
  }

  #queueOf(call: Call): WaitingCalls {
    return call.path.isWrite ? this.#waitingWrites : this.#waitingReads;
  }

  #forget(call: Call): void {
    this.#calls.delete(call.id);
    if (call.kind !== FrameKind.unary) this.localStore.streams.delete(call);
    call.timer?.cancel();
    if (call.onAbort !== undefined) call.attempt.signal!.removeEventListener('abort', call.onAbort);
  }

  #releaseCanceled(sizeBytes: number): void {
    this.#canceledBytes -= sizeBytes;
    // Reads go first, because they must not see a write that started after them.
    while (this.#waitingReads.length > 0 && this.#canceledBytes < this.#writeWindowBytes)
      this.#sendNext(this.#waitingReads);
    this.#releaseWindow(sizeBytes);
  }

  #releaseWindow(sizeBytes: number): void {
    this.#usedWindowBytes -= sizeBytes;
    while (this.#waitingWrites.length > 0 && this.#usedWindowBytes < this.#writeWindowBytes)
      this.#sendNext(this.#waitingWrites);
  }

  #sendNext(queue: WaitingCalls): void {
    const call = queue.shift();
    if (call === undefined) return;
    const timeoutMs = call.deadlineMs - this.#clock.nowMs();
    // The timer of an expired call is about to fail it. Without a deadline, this is NaN.
    if (timeoutMs <= 0) return;
    this.#send(call, timeoutMs);
  }
}

/**
 * Calls that have not been sent, oldest first. It needs no limit, because their callers hold their
 * memory anyway. It stores only IDs, so that it does not retain the request of a canceled call.
 */
class WaitingCalls {
  readonly #openCalls: TransientMap<number, Call>;
  #ids = new Fifo<number>();

  constructor(openCalls: TransientMap<number, Call>) {
    this.#openCalls = openCalls;
  }

  /** Includes canceled calls that have not been pruned. */
  get length(): number {
    return this.#ids.length;
  }

  push(call: Call): void {
    this.#ids.push(call.id);
  }

  /** Removes the oldest call, and returns it unless it was canceled. */
  shift(): Call | undefined {
    const call = this.#openCalls.get(this.#ids.shift()!);
    return call?.isSent === false ? call : undefined;
  }

  /** Removes the canceled calls once they outnumber the open ones. */
  prune(): void {
    if (this.#ids.length <= 2 * this.#openCalls.size) return;
    const ids = this.#ids;
    this.#ids = new Fifo();
    for (const id of ids) if (this.#openCalls.has(id)) this.#ids.push(id);
  }
}

/** The outcome of a call through {@link InProcessChannel}. */
class DecodedResponse implements Receiver {
  readonly promise: Promise<unknown>;
  private resolve!: (response: unknown) => void;
  private readonly listener: AttemptListener;

  constructor(listener: AttemptListener) {
    this.listener = listener;
    this.promise = new Promise((resolve) => {
      this.resolve = resolve;
    });
  }

  push(bytes: Buffer): void {
    let response: unknown;
    try {
      response = this.listener.decode(bytes);
    } catch (error) {
      this.fail(error);
      return;
    }
    this.listener.succeeded(response);
    this.resolve(response);
  }

  fail(error: unknown): void {
    this.resolve(this.listener.failed(error));
  }
}

/** Whether a response has only a header. That decodes to numbers, so its memory never reaches the caller. */
function isHeaderOnly(response: Buffer): boolean {
  return response[0] === headerTag && response[1] === response.length - 2;
}

function stoppedError(sent: boolean): RpcError {
  return new RpcError({ status: Status.UNAVAILABLE, details: 'the member has stopped', endpoint, sent });
}
