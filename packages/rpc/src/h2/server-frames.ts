/** Server-specific frame handling: opening streams for new requests, and limiting resets. */
import { ConnectionFrames, type PingPolicy } from './connection-frames.ts';
import { FloodGuard, resetFlood } from './connection-limits.ts';
import { ErrorCode } from './frames.ts';
import { ConnectionError, protocolError, StreamError } from './h2-errors.ts';
import { type OpenerHost, RequestOpener, type ServedStream } from './request-opener.ts';
import { StreamFrames, type StreamHost } from './stream-frames.ts';

/** The connection interface that the server's frame handler uses. */
export interface ServerFrameHost extends OpenerHost, Omit<StreamHost<ServedStream>, 'options'> {
  readonly keepalive: PingPolicy;
}

export class ServerFrames extends StreamFrames<ServedStream, ServerFrameHost> {
  readonly opener: RequestOpener;
  protected readonly connectionFrames: ConnectionFrames;
  private readonly resets: FloodGuard;

  constructor(host: ServerFrameHost) {
    super(host);
    this.opener = new RequestOpener(host);
    this.resets = new FloodGuard('resets', resetFlood, host.options.clock);
    this.connectionFrames = new ConnectionFrames(host, this.idleFrames, host.keepalive, 'client');
  }

  /** Sends RST_STREAM and aborts the call. */
  reset(streamId: number, code: ErrorCode): void {
    const call = this.host.streams.get(streamId);
    this.host.streams.delete(streamId);
    this.closedStreams.add(streamId, 'byUs');
    this.host.control.rstStream(streamId, code);
    call?.abort();
  }

  protected get lastStreamId(): number {
    return this.opener.lastStreamId;
  }

  protected usefulFrames(): number {
    return this.opener.count + this.host.sender.usefulFramesSent;
  }

  protected onStreamError(error: StreamError): void {
    // Resets that the client provokes count toward its reset limit.
    this.resets.count();
    this.reset(error.streamId, error.code);
  }

  protected countData(isUseful: boolean): void {
    if (!isUseful) this.idleFrames.count();
  }

  protected checkHeadersAllowed(streamId: number): void {
    if ((streamId & 1) === 0) throw protocolError('client stream ids must be odd');
  }

  /** Handles the headers of a new request, or the trailers of an open one. */
  protected onBlock(streamId: number, isLast: boolean, bytes: Buffer, start: number, end: number): void {
    const { lastStreamId } = this.opener;
    if (streamId > lastStreamId) {
      if (streamId - lastStreamId > 2) this.closedStreams.skip(lastStreamId, streamId);
      this.opener.open(streamId, isLast, bytes, start, end);
      return;
    }
    const call = this.host.streams.get(streamId);
    if (call === undefined) {
      this.opener.skip(bytes, start, end);
      this.onClosedStream(streamId);
      return;
    }
    if (call.remoteClosed) {
      this.opener.skip(bytes, start, end);
      throw new StreamError(streamId, ErrorCode.streamClosed, 'HEADERS after END_STREAM');
    }
    this.opener.trailers(streamId, bytes, start, end);
    if (!isLast) throw new StreamError(streamId, ErrorCode.protocolError, 'trailers without END_STREAM');
    this.end(call);
  }

  protected end(call: ServedStream): void {
    call.onRemoteEnd();
    this.host.remoteEnded(call);
  }

  protected onReset(call: ServedStream): void {
    this.resets.count();
    this.host.streams.delete(call.id);
    this.closedStreams.add(call.id, 'byPeer');
    call.abort();
    this.host.remoteEnded(call);
  }

  protected onGoAway(): void {
    // Nothing to do: it only concerns server-initiated streams, and there are none.
  }

  protected pushError(): ConnectionError {
    return protocolError('a client cannot push');
  }

  protected priorityLengthError(streamId: number): ConnectionError | StreamError {
    const text = 'PRIORITY with an invalid length';
    // An idle stream cannot be reset.
    if (this.isIdle(streamId)) return new ConnectionError(ErrorCode.frameSizeError, text);
    return new StreamError(streamId, ErrorCode.frameSizeError, text);
  }
}
