/**
 * The lifecycle of a call on the server, which all transports share: its deadline, cancellation,
 * handler and memory. A transport extends it with the means to send and to hold back data.
 *
 *   receiving ── run ──► running ── status decided ──► sending ── close ──► closed
 *
 * The status is decided by the handler, the deadline or the transport, from either of the first two
 * states. `close` is valid in every state. Calls are never pooled, so a handler that responds late
 * or twice cannot affect another call. See docs/internals/calls.md for the invariants.
 */
import { debugAssert, type Timer } from '@quorate/base';
import { KvError, parkedPaths, Status } from '@quorate/proto';
import { CallMemory, type ResponseMemory } from '../budget/call-memory.ts';
import { type RpcStatus, StatusError, toStatus } from '../error-status.ts';
import type { Metadata, ServerCall, ServiceMethod } from '../service.ts';
import type { CallGroup, GroupedCall, RequestState } from './call-group.ts';
import { cancelCall, listenForCancel } from './cancellation.ts';

/** Uses `private` because `#` fields slow down construction. */
export abstract class ServedCall implements ServerCall, GroupedCall {
  readonly path: string;
  readonly metadata: Metadata;
  readonly timeoutMs: number | undefined;
  readonly method: ServiceMethod;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined = undefined;
  previous: GroupedCall | undefined = undefined;
  next: GroupedCall | undefined = undefined;
  protected readonly group: CallGroup;
  /** Undefined without a memory limit. */
  protected readonly reserved: CallMemory | undefined;
  private state: 'receiving' | 'running' | 'sending' | 'closed' = 'receiving';
  private deadline: Timer | undefined = undefined;
  private hasFailed = false;

  /** `sendsPieces` tells whether the transport sends a response in pieces without joining them. */
  constructor(
    group: CallGroup,
    method: ServiceMethod,
    metadata: Metadata,
    timeoutMs: number | undefined,
    sendsPieces = false,
  ) {
    this.path = method.path;
    this.metadata = metadata;
    this.timeoutMs = timeoutMs;
    this.method = method;
    this.group = group;
    this.reserved = group.account && new CallMemory(group.account, sendsPieces);
    group.add(this);
    if (timeoutMs !== undefined) this.deadline = group.startDeadline(this, timeoutMs);
  }

  abstract get peer(): string;
  abstract get commonName(): string | undefined;

  get connection(): unknown {
    return this.group;
  }

  get memory(): ResponseMemory | undefined {
    return this.reserved;
  }

  get hasRequestStream(): boolean {
    const { kind } = this.method;
    return kind === 'bidi' || kind === 'clientStream';
  }

  /** Whether the call has yet to run its handler. */
  get isReceiving(): boolean {
    return this.state === 'receiving';
  }

  /** Whether the call has its final status, after which nothing may be sent. */
  get isOver(): boolean {
    return this.state === 'sending' || this.state === 'closed';
  }

  /** Whether the client has yet to send the rest of an admitted request. */
  get isUploading(): boolean {
    return this.isReceiving && (this.reserved?.requestBytes ?? 0) > 0;
  }

  get requestState(): RequestState {
    const { reserved } = this;
    if (reserved === undefined || !this.isReceiving) return 'none';
    if (reserved.isWaiting) return this.hasRequestData ? 'blocked' : 'announced';
    if (!this.isUploading) return 'none';
    return reserved.isParked ? 'parked' : 'uploading';
  }

  /** Whether the client may have sent more of its request than the length. */
  protected get hasRequestData(): boolean {
    return true;
  }

  get unsentBytes(): number {
    return this.reserved?.unsentBytes ?? 0;
  }

  /**
   * Calls `start` once a request of `sizeBytes` fits: immediately, or after those that came before
   * it. Until then, the transport buffers `bufferedBytes` of it. If not even those fit, the call
   * fails instead.
   */
  admit(sizeBytes: number, bufferedBytes: number, start: () => void): void {
    const { reserved } = this;
    if (!this.isReceiving) return;
    if (reserved === undefined || reserved.tryAdmit(sizeBytes)) start();
    else this.guard(() => reserved.waitForRequest(sizeBytes, bufferedBytes, start));
    this.group.uploadBegins();
  }

  /** Moves its request out of the way of those that wait for memory. Returns false if that does not fit. */
  tryPark(): boolean {
    return this.reserved?.tryPark() ?? true;
  }

  /**
   * Runs the handler, unless it has run or the call is over. `input` is the decoded request, or the
   * stream of requests.
   */
  run(input: unknown): void {
    if (this.state !== 'receiving') return;
    try {
      if (this.reserved !== undefined && parkedPaths.has(this.path) && !this.tryPark())
        throw new KvError('tooManyRequests');
      this.state = 'running';
      (this.method.handler as (input: unknown, call: ServerCall, out: unknown) => void)(input, this, this);
    } catch (error) {
      this.crash(error);
    }
  }

  /** Runs a step of the handler or of the transport, unless the call is over. */
  guard(step: () => void): void {
    if (this.isOver) return;
    try {
      step();
    } catch (error) {
      this.crash(error);
    }
  }

  /** Fails the call on behalf of its handler. */
  fail(error: unknown): void {
    const status = toStatus(error, this.path, this.group.logger);
    // A stream can fail for several reasons, such as a shutdown and a pending request.
    if (this.hasFailed) return;
    this.hasFailed = true;
    if (this.respond()) this.sendError(status, error);
  }

  /** Fails and cancels a call whose handler has thrown, or whose request is invalid. */
  crash(error: unknown): void {
    this.fail(error);
    cancelCall(this);
  }

  /** Fails the call from outside its handler, and cancels the handler. */
  abort(error: unknown): void {
    if (this.isOver) return;
    const status = toStatus(error, this.path, this.group.logger);
    this.abandon();
    this.sendError(status, error);
    cancelCall(this);
  }

  /** Called when the deadline passes. */
  expire(): void {
    this.abort(new StatusError(Status.DEADLINE_EXCEEDED, 'context deadline exceeded'));
  }

  /**
   * Ends the call, because its response has been sent or its caller is gone. Cancels a handler that
   * has not responded. Idempotent.
   */
  close(): void {
    if (this.state === 'closed') return;
    const hasStatus = this.state === 'sending';
    if (!hasStatus) this.abandon();
    this.state = 'closed';
    this.group.delete(this);
    this.reserved?.close();
    debugAssert(this.reserved === undefined || this.hasReleased(this.reserved), 'closed call holds memory');
    if (!hasStatus) cancelCall(this);
  }

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }

  /** Does nothing, unless the transport carries response metadata. */
  setHeader(_name: string, _value: string): void {}

  setTrailer(_name: string, _value: string): void {}

  /** Returns a number that changes whenever the client sends or receives data of this call. */
  clientProgress(): number {
    return 0;
  }

  /** Ends the call of a stalled client, and discards its unsent data if the transport can. */
  evict(_othersWait: boolean): void {
    this.abort(new StatusError(Status.UNAVAILABLE, 'the client stalled while the member is short of memory'));
    this.close();
  }

  /** Sends the status of a failed call. The transport calls {@link close} once it has been sent. */
  protected abstract sendError(status: RpcStatus, error: unknown): void;

  /**
   * Records that the handler has responded. Returns false if the call is already over, so that the
   * response must be discarded.
   */
  protected respond(): boolean {
    this.reserved?.releaseRequest();
    if (this.isOver) {
      if (!this.cancelled) this.group.logger.error('handler responded twice', { path: this.path });
      return false;
    }
    this.decideStatus();
    return true;
  }

  /** Encodes a response. If that throws, it fails the call and returns undefined. */
  protected encode(response: unknown): Buffer | undefined {
    try {
      return this.method.response.encode(response);
    } catch (error) {
      this.fail(error);
      return undefined;
    }
  }

  /**
   * Ends the call without its handler. A proposal cannot be withdrawn, so a unary handler keeps its
   * request until it responds. Otherwise, a client could exceed the budget by canceling its writes.
   */
  protected abandon(): void {
    if (this.state !== 'running' || this.method.kind !== 'unary') this.reserved?.releaseRequest();
    this.decideStatus();
  }

  /** Only a unary handler may keep its request, until it responds. */
  private hasReleased({ requestBytes, reservedBytes, unsentBytes, isWaiting }: CallMemory): boolean {
    return reservedBytes + unsentBytes === 0 && !isWaiting && (requestBytes === 0 || this.method.kind === 'unary');
  }

  private decideStatus(): void {
    this.state = 'sending';
    this.deadline?.cancel();
    this.reserved?.release();
  }
}
