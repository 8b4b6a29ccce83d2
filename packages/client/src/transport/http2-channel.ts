/**
 * The built-in transport, which carries encoded messages over the same HTTP/2 implementation that
 * members use. Its errors have the same statuses and messages as those of grpc-js, for
 * compatibility.
 */
import type { Clock, Timer } from '@quorate/base';
import { Status } from '@quorate/proto';
import type { CallEnd, CallListener, ConnectOptions, RpcCall, RpcConnection, RpcStatus } from '@quorate/rpc/client';
import { deadlineError, dialTimeout, endedByMember, RpcError } from '../common/errors.ts';
import type { Attempt, BidiStream, Channel } from './channel.ts';
import type { Endpoint } from './endpoint.ts';
import { boundedPageHeader, pageBytesMax } from './page-size.ts';
import { ReadAhead } from './read-ahead.ts';

/** The connection options that the channel supplies. */
export type ConnectionEvents = Required<
  Pick<ConnectOptions, 'keepalive' | 'onReady' | 'onOverdue' | 'onClosed' | 'onTooManyPings'>
>;

/** The part of a connection that the channel uses. */
export type ChannelConnection = Pick<
  RpcConnection,
  'open' | 'openWithRequest' | 'finish' | 'close' | 'pendingLookup' | 'bytesRead'
>;

export interface Http2ChannelOptions {
  readonly clock: Clock;
  readonly keepalive: ConnectOptions['keepalive'];
  /** Opens a connection, over a socket or over the simulator's network. `wasReady` is true if the channel's previous attempt succeeded. */
  readonly connect: (events: ConnectionEvents, wasReady: boolean) => ChannelConnection;
  /** Keeps one handshake open after its attempt has timed out, and uses it if it completes before a later one. */
  readonly keepsOverdue?: boolean;
  /** Builds the error message for a failed connection attempt. */
  readonly explain: (reason: string, error: Error | undefined) => string;
}

/** Calls within this many milliseconds of a refused connection fail without reconnecting. */
const refusedMs = 50;
/** An overdue attempt is closed after this many later ones have failed, because it may hold a proxy's last connection slot. */
const failuresWhileOverdueMax = 6;

export class Http2Channel implements Channel {
  readonly carriesAnyPath = true;
  readonly #endpoint: Endpoint;
  readonly #parts: Http2ChannelOptions;
  #connection: ChannelConnection | undefined;
  /** An earlier attempt that keeps its place in the member's queue of handshakes. Undefined while the channel is ready. */
  #overdue: ChannelConnection | undefined;
  #failuresWhileOverdue = 0;
  #isReady = false;
  #isClosed = false;
  /** Reason why there is no connection. */
  #connectError = 'the channel is closed';
  #refusedAtMs = Number.NEGATIVE_INFINITY;
  #wasReady = false;
  /** Doubles whenever the server reports too many pings. */
  #pingIntervalMs: number;
  /** Callbacks to run when a connection attempt ends. */
  readonly #wakers = new Set<() => void>();

  constructor(endpoint: Endpoint, parts: Http2ChannelOptions) {
    this.#endpoint = endpoint;
    this.#parts = parts;
    this.#pingIntervalMs = parts.keepalive.intervalMs;
  }

  get isConnected(): boolean {
    return this.#isReady;
  }

  get bytesRead(): number | undefined {
    return this.#connection?.bytesRead;
  }

  connect(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return this.#connect(timeoutMs, 'after the lookup', signal);
  }

  /** A dial timeout starts after the DNS lookup, whereas the deadline of a call includes it. */
  #connect(timeoutMs: number, starts: 'now' | 'after the lookup', signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      if (this.#isReady || this.#isClosed) {
        resolve();
        return;
      }
      if (this.#connection === undefined) this.#dial();
      let timer: Timer | undefined;
      const settle = (outcome: () => void) => (): void => {
        timer?.cancel();
        signal?.removeEventListener('abort', abort);
        this.#wakers.delete(wake);
        outcome();
      };
      const wake = settle(resolve);
      const abort = settle(() => reject(signal?.reason));
      const expire = settle(() => reject(dialTimeout(this.#endpoint.text, timeoutMs)));
      const startTimer = (): void => {
        if (this.#wakers.has(wake)) timer = this.#parts.clock.after(timeoutMs, expire);
      };
      signal?.addEventListener('abort', abort);
      this.#wakers.add(wake);
      const lookup = this.#connection?.pendingLookup;
      if (starts === 'now' || lookup === undefined) startTimer();
      else void lookup.then(startTimer);
    });
  }

  unary(path: string, request: Buffer, attempt: Attempt): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      const unary = new UnaryCall({ path, request, resolve, reject }, attempt, this.#failed);
      if (this.#isReady) this.#send(unary);
      else this.#sendWhenConnected(unary);
    });
  }

  async *serverStream(path: string, request: Buffer, attempt: Attempt): AsyncGenerator<Buffer, void, undefined> {
    const stream = this.#begin(path, request, this.#isReady ? attempt : await this.#connectFor(attempt));
    try {
      for await (const message of stream.responses) yield message;
    } finally {
      stream.cancel();
    }
  }

  bidiStream(path: string, attempt: Attempt): BidiStream {
    return this.#begin(path, undefined, attempt);
  }

  close(): void {
    this.#isClosed = true;
    this.#isReady = false;
    this.#connectError = 'Channel closed before call started';
    this.#connection?.finish();
    this.#overdue?.close();
    this.#wake();
  }

  /** Closes the channel and cancels the calls in flight. */
  abort(): void {
    const connection = this.#connection;
    this.close();
    connection?.close();
  }

  #dial(): void {
    const { keepalive, connect } = this.#parts;
    const events: ConnectionEvents = {
      keepalive: { ...keepalive, intervalMs: this.#pingIntervalMs },
      onTooManyPings: () => {
        this.#pingIntervalMs *= 2;
      },
      onReady: () => {
        const other = connection === this.#overdue ? this.#connection : this.#overdue;
        this.#connection = connection;
        this.#overdue = undefined;
        other?.close();
        this.#isReady = !this.#isClosed;
        this.#wake();
      },
      onOverdue: () => {
        if (this.#parts.keepsOverdue !== true || this.#overdue !== undefined) return false;
        this.#lost(connection, 'connection timed out', undefined);
        this.#overdue = connection;
        this.#failuresWhileOverdue = 0;
        return true;
      },
      onClosed: (reason, error) => this.#lost(connection, reason, error),
    };
    const connection = connect(events, this.#wasReady);
    this.#connection = connection;
  }

  /**
   * Handles a connection that accepts no more calls. The connection itself ends those in flight.
   */
  #lost(connection: ChannelConnection, reason: string, error: Error | undefined): void {
    if (this.#overdue === connection) this.#overdue = undefined;
    if (this.#connection !== connection) return;
    this.#connection = undefined;
    this.#wasReady = this.#isReady;
    if (this.#isReady) {
      this.#isReady = false;
      return;
    }
    if (this.#isClosed) return;
    if (++this.#failuresWhileOverdue >= failuresWhileOverdueMax) this.#overdue?.close();
    this.#connectError = this.#parts.explain(reason, error);
    this.#refusedAtMs = this.#parts.clock.nowMs();
    this.#wake();
  }

  #wake(): void {
    for (const wake of [...this.#wakers]) wake();
  }

  /** Connects for a call, and resolves with the attempt adjusted to its remaining timeout. */
  async #connectFor(attempt: Attempt): Promise<Attempt> {
    const { timeoutMs, signal } = attempt;
    const endpoint = this.#endpoint.text;
    const beganMs = this.#parts.clock.nowMs();
    if (beganMs - this.#refusedAtMs > refusedMs) {
      try {
        await this.#connect(timeoutMs ?? Number.POSITIVE_INFINITY, 'now', signal);
      } catch (error) {
        throw error instanceof RpcError ? deadlineError({ endpoint, sent: false, cause: error }) : error;
      }
    }
    if (!this.#isReady) throw this.#unreachable();
    if (timeoutMs === undefined) return attempt;
    return { ...attempt, timeoutMs: Math.max(timeoutMs - (this.#parts.clock.nowMs() - beganMs), 0) };
  }

  #unreachable(): RpcError {
    const endpoint = this.#endpoint.text;
    return new RpcError({ status: Status.UNAVAILABLE, details: this.#connectError, endpoint, sent: false });
  }

  #send(unary: UnaryCall): void {
    const { path, request } = unary.pending;
    const { attempt } = unary;
    const isPage = attempt.metadata[boundedPageHeader] === 'true';
    const options = isPage ? { ...attempt, receiveBytesMax: pageBytesMax } : attempt;
    const call = this.#connection!.openWithRequest(path, request, unary, options);
    if (attempt.flight !== undefined) attempt.flight.call = call;
    if (attempt.signal !== undefined) unary.cancelWith(attempt.signal, call);
  }

  #sendWhenConnected(unary: UnaryCall): void {
    this.#connectFor(unary.attempt)
      .then((rest) => {
        // The connection can be lost between two microtasks.
        if (!this.#isReady) throw this.#unreachable();
        unary.attempt = rest;
        this.#send(unary);
      })
      .catch(unary.pending.reject);
  }

  readonly #failed = (unary: UnaryCall, status: RpcStatus, end: CallEnd): void => {
    const { attempt, pending } = unary;
    // Retry once if the member did not process the request, like gRPC's transparent retry.
    if (end === 'unprocessed' && !unary.wasRetried && attempt.signal?.aborted !== true) {
      unary.wasRetried = true;
      this.#sendWhenConnected(unary);
    } else pending.reject(this.#failure(status, end, attempt));
  };

  #begin(path: string, request: Buffer | undefined, attempt: Attempt): BidiStream {
    const { signal } = attempt;
    const connection = this.#isReady ? this.#connection : undefined;
    const cancel = (): void => call?.cancel();
    const ahead = new ReadAhead(() => call);
    const { responses } = ahead;
    const listener: CallListener = {
      onMessage: (message) => ahead.push(message),
      onEnd: (status, end) => {
        signal?.removeEventListener('abort', cancel);
        if (status.code === Status.OK) responses.end();
        else responses.fail(this.#failure(status, end, attempt));
      },
    };
    const call =
      request === undefined
        ? connection?.open(path, listener, attempt)
        : connection?.openWithRequest(path, request, listener, attempt);
    if (attempt.flight !== undefined) attempt.flight.call = call;
    if (call === undefined) responses.fail(this.#unreachable());
    else if (signal?.aborted === true) cancel();
    else signal?.addEventListener('abort', cancel, { once: true });
    return {
      responses,
      send: (message) => void call?.send(message),
      end: () => call?.end(),
      cancel: () => {
        responses.drop();
        cancel();
      },
    };
  }

  #failure({ code, message }: RpcStatus, end: CallEnd, { signal }: Attempt): unknown {
    if (signal?.aborted === true) return signal.reason;
    const endpoint = this.#endpoint.text;
    const sent = end !== 'unprocessed';
    if (code === Status.DEADLINE_EXCEEDED) return deadlineError({ endpoint, sent });
    if (code === Status.CANCELLED && message === 'Call cancelled') return endedByMember(endpoint);
    return new RpcError({ status: code, details: detailsOf(message, end), endpoint, sent });
  }
}

/** A request and the callbacks that settle its promise. */
interface PendingRequest {
  readonly path: string;
  readonly request: Buffer;
  readonly resolve: (response: Buffer) => void;
  readonly reject: (error: unknown) => void;
}

/** A unary call. It uses `private` instead of `#` fields, which cost more per object. */
class UnaryCall implements CallListener {
  readonly pending: PendingRequest;
  attempt: Attempt;
  wasRetried = false;
  private readonly failed: (unary: UnaryCall, status: RpcStatus, end: CallEnd) => void;
  private message: Buffer | undefined = undefined;
  private count = 0;
  private onAbort: (() => void) | undefined = undefined;

  constructor(pending: PendingRequest, attempt: Attempt, failed: UnaryCall['failed']) {
    this.pending = pending;
    this.attempt = attempt;
    this.failed = failed;
  }

  /** Cancels the call when the signal is aborted. */
  cancelWith(signal: AbortSignal, call: RpcCall): void {
    const cancel = (): void => call.cancel();
    if (signal.aborted) cancel();
    else {
      signal.addEventListener('abort', cancel, { once: true });
      this.onAbort = cancel;
    }
  }

  onMessage(message: Buffer): void {
    this.message = message;
    this.count++;
  }

  onEnd(status: RpcStatus, end: CallEnd): void {
    if (this.onAbort !== undefined) this.attempt.signal!.removeEventListener('abort', this.onAbort);
    if (status.code !== Status.OK) this.failed(this, status, end);
    else if (this.message !== undefined && this.count === 1) this.pending.resolve(this.message);
    else this.failed(this, this.count === 0 ? noMessage : tooManyMessages, end);
  }
}

const noMessage: RpcStatus = { code: Status.UNIMPLEMENTED, message: 'No message received' };
const tooManyMessages: RpcStatus = { code: Status.UNIMPLEMENTED, message: 'Too many responses received' };

/** Translates a client-side error to the message that grpc-js would report. */
function detailsOf(message: string, end: CallEnd): string {
  if (end === 'unprocessed') return 'Stream refused by server';
  if (end === 'lost') return /^(?:read|write) E/.test(message) ? message : 'Connection dropped';
  if (end === 'completed') return message;
  return message
    .replace(
      /^grpc: received message larger than max \((\d+) vs\. (\d+)\)$/,
      'Received message larger than max ($1 vs $2)',
    )
    .replace(/^grpc: received message after .* larger than max \((\d+)\)$/, `${decompresses} $1`);
}

const decompresses = 'Received message that decompresses to a size larger than';
