/**
 * A client-side gRPC call: its stream, response headers, deadline and status. It ends exactly once:
 * on trailers, a reset by either side, the deadline or connection loss. While the call is queued
 * behind the server's concurrency limit, it buffers its messages.
 */
import type { Timer } from '@quorate/base';
import { DecodeError, Status, type StatusCode } from '@quorate/proto';
import type { CallEnd, CallListener, RpcCall } from '../../client-api.ts';
import { type RpcStatus, statusCodeOf } from '../../error-status.ts';
import { ErrorCode } from '../frames.ts';
import { StreamError } from '../h2-errors.ts';
import { type ReceivingHost, RequestStream } from '../request-stream.ts';
import { messagePrefixBytes } from '../responses.ts';
import type { Sender } from '../sender.ts';
import { streamQueueBytesMax } from '../stream.ts';
import type { ResponseBlock } from './response-head.ts';

/** The connection interface that a call uses. */
export interface ClientCallHost extends ReceivingHost {
  readonly sender: Sender;
  /** Schedules a flush of the output. */
  flushLater(): void;
  /** Releases the stream of a finished call, and resets it unless both sides have closed it. */
  callEnded(call: ClientCall): void;
}

/** An empty block, which ends a request without trailers. */
const noTrailers: Buffer = Buffer.alloc(0);

export class ClientCall extends RequestStream implements RpcCall {
  /** Whether its request must reach the server after those of earlier such calls. */
  isOrdered = false;
  /** Whether the process may exit while it is in flight. */
  isBackground = false;
  private readonly host: ClientCallHost;
  private readonly listener: CallListener;
  /** The encoded request headers. */
  private readonly head: Buffer;
  /** Messages buffered until the stream opens. */
  private readonly early: Buffer[];
  private earlyBytes = 0;
  private isEndEarly: boolean;
  /** How much of the request has been passed to the sender. */
  private sent: 'nothing' | 'headers' | 'prefix' | 'all' = 'nothing';
  private deadline: Timer | undefined = undefined;
  private headSeen = false;
  /** The server's status, reported after all preceding messages are delivered. */
  private lastStatus: RpcStatus | undefined = undefined;
  private ended = false;
  private blocked = false;

  /** Sends nothing until {@link sendRequest}. If `request` is given, it is the only message. */
  constructor(host: ClientCallHost, listener: CallListener, head: Buffer, request: Buffer | undefined) {
    super(0, 0, host, false, -1);
    this.host = host;
    this.listener = listener;
    this.head = head;
    this.early = request === undefined ? [] : [request];
    this.isEndEarly = request !== undefined;
  }

  /** Whether its only message cannot be sent until the server extends the stream window. */
  get exceedsWindow(): boolean {
    const { early, host } = this;
    return this.isEndEarly && early.length === 1 && early[0]!.length + messagePrefixBytes > host.sender.streamWindow;
  }

  /** Assigns its stream. */
  begin(id: number): void {
    this.id = id;
    this.sendWindow = this.host.sender.streamWindow;
  }

  /**
   * Sends the headers without the message. If the message exceeds the window, it also sends its
   * length, so that the server can admit it ahead of time. Returns false if flow control prevents that.
   */
  announce(): boolean {
    const { sender } = this.host;
    if (this.sent === 'nothing') {
      sender.headers(this.id, this.head, false);
      this.sent = 'headers';
    }
    if (this.sent !== 'headers' || !this.exceedsWindow) return true;
    if (!sender.prefix(this, this.early[0]!.length)) return false;
    this.sent = 'prefix';
    return true;
  }

  /** Sends the headers and the buffered messages, as far as it has not done so. */
  sendRequest(): void {
    const { sender } = this.host;
    const { early, isEndEarly, sent } = this;
    if (sent === 'all') return;
    this.sent = 'all';
    if (sent === 'nothing') {
      if (isEndEarly && early.length === 1 && sender.request(this, this.head, early[0]!)) {
        this.localClosed = true;
        return;
      }
      sender.headers(this.id, this.head, false);
    }
    // The server must learn of this request before it learns of those that are announced later.
    if (sent === 'prefix' || (this.isOrdered && sender.congested && sender.prefix(this, early[0]!.length)))
      sender.data(this, early, early[0]!.length);
    else for (const message of early) sender.message(this, message);
    if (isEndEarly) sender.end(this, noTrailers);
    // Its buffered messages may already have been sent.
    this.sendingProgressed();
  }

  /** Sets the deadline timer, which is canceled when the call ends. */
  setDeadline(deadline: Timer): void {
    this.deadline = deadline;
  }

  // ---- caller interface

  send(message: Buffer): boolean {
    if (this.ended || this.localClosed || this.isEndEarly) return false;
    if (this.id === 0) {
      this.early.push(message);
      this.earlyBytes += message.length;
    } else {
      this.host.sender.message(this, message);
      this.host.flushLater();
    }
    if ((this.id === 0 ? this.earlyBytes : this.queuedBytes) <= streamQueueBytesMax) return true;
    this.blocked = true;
    return false;
  }

  end(): void {
    if (this.ended || this.localClosed || this.isEndEarly) return;
    this.isEndEarly = true;
    if (this.id === 0) return;
    this.host.sender.end(this, noTrailers);
    this.host.flushLater();
  }

  cancel(): void {
    this.finish({ code: Status.CANCELLED, message: 'the caller canceled' }, 'aborted');
  }

  expire(): void {
    this.finish({ code: Status.DEADLINE_EXCEEDED, message: 'context deadline exceeded' }, 'aborted');
  }

  // ---- incoming frames

  /** Handles a complete header block. Throws StreamError if it is invalid in the current state. */
  onBlock(block: ResponseBlock, isLast: boolean): void {
    if (this.headSeen) this.onTrailers(block, isLast);
    else this.onHead(block, isLast);
  }

  /** Handles a DATA frame. Throws StreamError if it precedes the response headers. */
  override onData(bytes: Buffer, start: number, end: number, flowBytes: number): void {
    if (!this.headSeen) throw this.malformed('DATA before HEADERS');
    super.onData(bytes, start, end, flowBytes);
  }

  /** Handles RST_STREAM from the server. */
  onReset(code: number): void {
    this.abort(resets.get(code) ?? resetStatus(code), code === ErrorCode.refusedStream ? 'unprocessed' : 'aborted');
  }

  /** Ends the call without sending anything further on its stream. */
  abort(status: RpcStatus, end: CallEnd): void {
    this.remoteClosed = true;
    this.localClosed = true;
    // A queued call was never sent.
    this.finish(status, this.id === 0 ? 'unprocessed' : end);
  }

  private onHead(
    { httpStatus, contentBytes, isCompressed, status, nonGrpcStatus }: ResponseBlock,
    isLast: boolean,
  ): void {
    if (httpStatus === undefined) throw this.malformed('malformed headers');
    if (httpStatus < 200) {
      if (isLast) throw this.malformed('interim response with END_STREAM');
      return;
    }
    this.headSeen = true;
    if (contentBytes === undefined) throw this.malformed('malformed content-length');
    this.contentBytes = contentBytes;
    this.isGzip = isCompressed;
    if (isLast) this.lastStatus = status ?? nonGrpcStatus ?? missingStatus;
    else if (nonGrpcStatus !== undefined) this.finish(nonGrpcStatus, 'aborted');
  }

  private onTrailers({ isTrailing, status }: ResponseBlock, isLast: boolean): void {
    if (!isTrailing) throw this.malformed('malformed trailers');
    if (!isLast) throw this.malformed('trailers without END_STREAM');
    this.lastStatus = status ?? missingStatus;
  }

  private malformed(reason: string): StreamError {
    return new StreamError(this.id, ErrorCode.protocolError, reason);
  }

  // ---- stream callbacks

  protected receive(message: Buffer): void {
    try {
      this.listener.onMessage(message);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      this.receiveFailed(error);
    }
  }

  protected receiveEnd(): void {
    if (this.lastStatus === undefined) this.finish(noStatus, 'aborted');
    else this.finish(this.lastStatus, 'completed');
  }

  protected receiveFailed(error: unknown): void {
    const message = error instanceof Error ? error.message : String(error);
    this.finish({ code: statusCodeOf(error), message }, 'aborted');
  }

  protected get isDone(): boolean {
    return this.ended;
  }

  sendingProgressed(): void {
    if (!this.blocked || this.ended || this.queuedBytes > streamQueueBytesMax / 2) return;
    this.blocked = false;
    this.listener.onDrain?.();
  }

  sendingEnded(): void {
    this.localClosed = true;
  }

  private finish(status: RpcStatus, end: CallEnd): void {
    if (this.ended) return;
    this.ended = true;
    this.deadline?.cancel();
    this.host.sender.drop(this);
    this.dropBody();
    this.host.callEnded(this);
    this.listener.onEnd(status, end);
  }
}

/** Statuses for RST_STREAM codes (PROTOCOL-HTTP2.md, "Errors"), with the messages of grpc-js. */
const resets: ReadonlyMap<number, RpcStatus> = new Map<number, RpcStatus>([
  [ErrorCode.refusedStream, { code: Status.UNAVAILABLE, message: 'Stream refused by server' }],
  [ErrorCode.cancel, { code: Status.CANCELLED, message: 'Call cancelled' }],
  [
    ErrorCode.enhanceYourCalm,
    { code: Status.RESOURCE_EXHAUSTED, message: 'Bandwidth exhausted or memory limit exceeded' },
  ],
  [ErrorCode.inadequateSecurity, { code: Status.PERMISSION_DENIED, message: 'Protocol not secure enough' }],
  [ErrorCode.internalError, resetStatus(ErrorCode.internalError, ' (Internal server error)')],
]);

/** The status for trailers that lack grpc-status. */
const missingStatus: RpcStatus = { code: Status.UNKNOWN, message: 'Received HTTP status code 200' };
/** The status for a stream that ends without trailers. */
const noStatus: RpcStatus = resetStatus(ErrorCode.noError, ' (Call ended without gRPC status)');

function resetStatus(errorCode: number, meaning = ''): RpcStatus {
  const code: StatusCode = Status.INTERNAL;
  return { code, message: `Received RST_STREAM with code ${errorCode}${meaning}` };
}
