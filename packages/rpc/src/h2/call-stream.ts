/** The HTTP/2 stream of a server-side gRPC call, which passes the events of its frames to the call. */
import type { ServiceMethod } from '../service.ts';
import { Call, type CallHost } from './call.ts';
import { initialWindowOf } from './connection-limits.ts';
import type { RequestHead } from './request-head.ts';
import { RequestStream } from './request-stream.ts';
import { messagePrefixBytes } from './responses.ts';

/** The connection interface that a stream and its call use. */
export interface StreamHost extends CallHost {
  /** Called when the stream has sent its last frame. */
  callEnded(stream: CallStream): void;
}

export class CallStream extends RequestStream {
  private readonly host: StreamHost;
  private readonly call: Call;
  /** The size of the request that waits for the byte budget, or -1. */
  private heldBackBytes = -1;
  /** Whether its request exceeds the stream window. */
  private isLarge = false;

  /** `method` is the method that `head` requests. */
  constructor(id: number, head: RequestHead, method: ServiceMethod, host: StreamHost) {
    super(id, host.sender.streamWindow, host, head.isGzip, head.contentBytes);
    this.host = host;
    this.call = new Call(this, head, method, host);
  }

  /** Runs a handler that takes a stream of requests. Others wait for their request. */
  begin(): void {
    const { call } = this;
    if (call.hasRequestStream) call.run(call);
  }

  /** Aborts the call because the client disconnected or the stream was reset. */
  abort(): void {
    this.localClosed = true;
    this.remoteClosed = true;
    this.host.sender.drop(this);
    this.dropBody();
    this.call.close();
  }

  override onData(bytes: Buffer, start: number, end: number, flowBytes: number): void {
    if (this.call.memory !== undefined && this.call.isReceiving && end > start) {
      if (this.bodyBytes === 0) this.admit(this.announcedBytes(bytes, start, end));
      if (this.isLarge && this.call.isReceiving) this.host.calls.uploadedBytes += end - start;
    }
    super.onData(bytes, start, end, flowBytes);
    if (this.heldBackBytes === -1 || this.bodyBytes < this.heldBackBytes + messagePrefixBytes) return;
    // The client did not know the small window yet. Waiting would save no memory, and lose the order.
    this.call.accept(this.heldBackBytes);
    this.stopHoldingBack();
  }

  sendingProgressed(): void {
    this.call.sendingProgressed();
  }

  sendingEnded(): void {
    this.localClosed = true;
    this.call.close();
    this.host.callEnded(this);
  }

  protected receive(message: Buffer): void {
    this.call.receive(message);
  }

  protected receiveEnd(): void {
    this.call.receiveEnd();
  }

  protected receiveFailed(error: unknown): void {
    this.call.crash(error);
  }

  protected get isDone(): boolean {
    return this.call.isOver;
  }

  /** Returns the request's size from its first frame, or an estimate if that frame splits the length prefix. */
  private announcedBytes(bytes: Buffer, start: number, end: number): number {
    if (end - start >= messagePrefixBytes) return bytes.readUInt32BE(start + 1);
    return Math.min(this.receiveBytesMax, Math.floor(this.host.calls.account!.budget.sizes.requestBytes / 2));
  }

  /**
   * Admits a single request of `sizeBytes`. One that exceeds the stream window gets more of it only
   * when it fits the budget. A smaller one cannot be held back, so it slows down the connection.
   */
  private admit(sizeBytes: number): void {
    if (sizeBytes > this.receiveBytesMax) return;
    const windowBytes = initialWindowOf(this.host.limits);
    if (sizeBytes + messagePrefixBytes <= windowBytes) {
      this.call.accept(sizeBytes);
      return;
    }
    this.isLarge = true;
    this.heldBackBytes = sizeBytes;
    this.pause();
    this.call.admitLarge(sizeBytes, windowBytes, () => {
      this.extendWindow(sizeBytes + messagePrefixBytes);
      this.stopHoldingBack();
    });
  }

  private stopHoldingBack(): void {
    this.heldBackBytes = -1;
    this.resume();
  }
}
