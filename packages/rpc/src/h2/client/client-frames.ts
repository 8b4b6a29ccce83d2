/** Client-specific frame handling. The server cannot open streams, because push is disabled. */
import { Status } from '@quorate/proto';
import { ConnectionFrames } from '../connection-frames.ts';
import { ErrorCode } from '../frames.ts';
import { ConnectionError, protocolError, StreamError } from '../h2-errors.ts';
import { StreamFrames, type StreamHost } from '../stream-frames.ts';
import type { ClientCall, ClientCallHost } from './client-call.ts';
import { ResponseHeadReader } from './response-head.ts';

/** The connection interface that the client's frame handler uses. */
export interface ClientFrameHost extends ClientCallHost, Omit<StreamHost<ClientCall>, 'options'> {
  readonly options: StreamHost<ClientCall>['options'] & ClientCallHost['options'];
  /** The id of the last stream opened, or 0 if there is none. */
  readonly lastStreamId: number;
  /** Called on GOAWAY: the server will not process streams above `lastStreamId`. */
  goingAway(lastStreamId: number, reason: string): void;
}

export class ClientFrames extends StreamFrames<ClientCall, ClientFrameHost> {
  readonly connectionFrames: ConnectionFrames;
  private readonly responses: ResponseHeadReader;
  /** Number of header blocks and useful DATA frames received, which earn flood credit. */
  private usefulReceived = 0;

  constructor(host: ClientFrameHost) {
    super(host);
    this.responses = new ResponseHeadReader(host.limits.headerListBytesMax);
    const pings = { onPing: () => this.idleFrames.count() };
    this.connectionFrames = new ConnectionFrames(host, this.idleFrames, pings, 'server');
  }

  /** Sends RST_STREAM. */
  reset(streamId: number, code: ErrorCode): void {
    this.closedStreams.add(streamId, 'byUs');
    this.host.control.rstStream(streamId, code);
    this.host.flushLater();
  }

  protected get lastStreamId(): number {
    return this.host.lastStreamId;
  }

  protected usefulFrames(): number {
    return this.usefulReceived + this.host.sender.callFramesSent;
  }

  protected onStreamError(error: StreamError): void {
    this.idleFrames.count();
    this.reset(error.streamId, error.code);
    this.host.streams.get(error.streamId)?.abort({ code: Status.INTERNAL, message: error.message }, 'aborted');
  }

  protected countData(isUseful: boolean, isOpen: boolean): void {
    // Frames on closed streams are counted separately.
    if (!isOpen) return;
    if (isUseful) this.usefulReceived++;
    else this.idleFrames.count();
  }

  protected checkHeadersAllowed(streamId: number): void {
    if (this.isIdle(streamId)) throw protocolError('HEADERS on an idle stream');
  }

  protected onBlock(streamId: number, isLast: boolean, bytes: Buffer, start: number, end: number): void {
    const block = this.responses.read(bytes, start, end);
    const call = this.host.streams.get(streamId);
    if (call === undefined) {
      this.onClosedStream(streamId);
      return;
    }
    this.usefulReceived++;
    if (call.remoteClosed) throw new StreamError(streamId, ErrorCode.streamClosed, 'HEADERS after END_STREAM');
    call.onBlock(block, isLast);
    if (isLast) this.end(call);
  }

  protected end(call: ClientCall): void {
    call.onRemoteEnd();
  }

  protected onReset(call: ClientCall, code: number): void {
    this.closedStreams.add(call.id, 'byPeer');
    call.onReset(code);
  }

  protected onGoAway(lastStreamId: number, reason: string): void {
    this.host.goingAway(lastStreamId, reason);
  }

  protected pushError(): ConnectionError {
    return protocolError('PUSH_PROMISE while push is disabled');
  }

  protected priorityLengthError(): ConnectionError {
    return new ConnectionError(ErrorCode.frameSizeError, 'PRIORITY with an invalid length');
  }
}
