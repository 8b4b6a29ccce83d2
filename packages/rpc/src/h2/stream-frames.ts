/**
 * Dispatches incoming frames and enforces the stream rules of RFC 9113, sections 5 and 6.
 * Violations throw ConnectionError or StreamError. ServerFrames and ClientFrames add the
 * role-specific handling.
 *
 * This is the hot path: it allocates nothing per frame, and subclasses override methods instead of
 * passing callbacks.
 */
import type { IdTable } from '@quorate/base';
import type { ConnectionFrames, ConnectionHost } from './connection-frames.ts';
import { FloodGuard, type H2Limits, idleFlood } from './connection-limits.ts';
import type { FrameSink } from './frame-reader.ts';
import { ErrorCode, Flag, FrameType, frameBytesDefault, readUint31, readUint32, windowLimit } from './frames.ts';
import { ConnectionError, protocolError, StreamError } from './h2-errors.ts';
import type { Stream } from './stream.ts';

/** A stream that receives frames. Both methods may throw StreamError. */
export interface FramedStream extends Stream {
  /** Handles DATA with content in [start, end) of `bytes`. `flowBytes` includes padding. */
  onData(bytes: Buffer, start: number, end: number, flowBytes: number): void;
  /** Handles END_STREAM. */
  onRemoteEnd(): void;
}

/** The connection interface that the stream frame handler uses. */
export interface StreamHost<C extends FramedStream> extends Omit<ConnectionHost, 'streams'> {
  readonly limits: H2Limits;
  readonly streams: IdTable<C>;
  /** Once set, incoming frames are ignored. */
  readonly closed: boolean;
  /** Time of the latest socket read. */
  readonly nowMs: number;
}

/** Size of the priority fields (stream dependency and weight), which RFC 9113 deprecates. */
const priorityBytes = 5;
/**
 * How often a receiver of bulk data sends a window update, at least. On a slow link, the sender's
 * keepalive ping waits behind its data, so it needs another sign of life.
 */
const replenishIntervalMs = 1_000;

type Closed = 'byUs' | 'byPeer' | 'normally' | 'skipped' | 'forgotten';

const closedStreamsMax = 1_024;
/**
 * Maximum number of recorded gaps in stream ids. No known client skips ids. Streams in further gaps
 * are treated as closed normally.
 */
const gapsMax = 16;

export abstract class StreamFrames<C extends FramedStream, Host extends StreamHost<C>> implements FrameSink {
  protected readonly host: Host;
  protected readonly closedStreams: ClosedStreams = new ClosedStreams();
  protected readonly idleFrames: FloodGuard;
  protected abstract readonly connectionFrames: ConnectionFrames;
  /** The incomplete header block, if any. No other frame may interrupt it. */
  private block: HeaderBlock | undefined = undefined;
  /** Bytes of DATA since the connection's window was last replenished. */
  private receivedBytes = 0;
  private replenishedMs: number;

  constructor(host: Host) {
    this.host = host;
    this.replenishedMs = host.options.clock.nowMs();
    this.idleFrames = new FloodGuard('idle_frames', idleFlood, host.options.clock, () => this.usefulFrames());
  }

  /** The highest stream id that the client has opened, or 0 if there is none. */
  protected abstract get lastStreamId(): number;
  /** Returns the number of frames that have earned the peer flood credit. */
  protected abstract usefulFrames(): number;
  /** Resets the stream and counts the error against the peer's flood limit. */
  protected abstract onStreamError(error: StreamError): void;
  /**
   * Counts a DATA frame before it is processed. `isUseful` means that it has content or END_STREAM,
   * and `isOpen` that its stream is open.
   */
  protected abstract countData(isUseful: boolean, isOpen: boolean): void;
  /** Throws ConnectionError if HEADERS is not allowed on the stream. */
  protected abstract checkHeadersAllowed(streamId: number): void;
  /**
   * Handles a complete header block. It must always be decoded, to keep the HPACK tables in sync.
   */
  protected abstract onBlock(streamId: number, isLast: boolean, bytes: Buffer, start: number, end: number): void;
  /** Handles END_STREAM from the peer. Throws StreamError. */
  protected abstract end(call: C): void;
  /** Handles RST_STREAM on an open stream. */
  protected abstract onReset(call: C, code: number): void;
  /** Handles GOAWAY. `reason` is its debug data, which is often empty. */
  protected abstract onGoAway(lastStreamId: number, reason: string): void;
  /** Returns the error for a PUSH_PROMISE frame. */
  protected abstract pushError(): ConnectionError;
  /** Returns the error for a PRIORITY frame with an invalid length. */
  protected abstract priorityLengthError(streamId: number): ConnectionError | StreamError;

  get closed(): boolean {
    return this.host.closed;
  }

  onFrame(type: number, flags: number, streamId: number, bytes: Buffer, start: number, end: number): void {
    try {
      this.handle(type, flags, streamId, bytes, start, end);
    } catch (error) {
      if (!(error instanceof StreamError)) throw error;
      this.onStreamError(error);
    }
  }

  /** Handles DATA or HEADERS on a stream that is not open (RFC 9113, 5.1). */
  protected onClosedStream(streamId: number): void {
    if (this.isIdle(streamId)) throw protocolError('frame on an idle stream');
    switch (this.closedStreams.reason(streamId)) {
      case 'skipped':
        throw protocolError('stream ids must increase');
      case 'normally':
        throw new ConnectionError(ErrorCode.streamClosed, 'frame after the end of its stream');
      case 'byPeer':
        throw new StreamError(streamId, ErrorCode.streamClosed, 'frame after RST_STREAM');
      default:
        // The peer may have sent the frame before it saw the reset.
        this.idleFrames.count();
    }
  }

  /**
   * Returns whether a stream was never opened. This includes 0 and all even ids, because servers
   * open no streams.
   */
  protected isIdle(streamId: number): boolean {
    return streamId > this.lastStreamId || (streamId & 1) === 0;
  }

  private handle(type: number, flags: number, streamId: number, bytes: Buffer, start: number, end: number): void {
    if (this.block !== undefined && (type !== FrameType.continuation || streamId !== this.block.streamId)) {
      throw protocolError('a header block was interrupted');
    }
    if (!this.connectionFrames.hasSettings && type !== FrameType.settings) {
      throw protocolError('the first frame is not SETTINGS');
    }
    switch (type) {
      case FrameType.data:
        this.onData(flags, streamId, bytes, start, end);
        break;
      case FrameType.headers:
        this.onHeaders(flags, streamId, bytes, start, end);
        break;
      case FrameType.priority:
        this.onPriority(streamId, end - start);
        break;
      case FrameType.rstStream:
        this.onRstStream(streamId, bytes, start, end);
        break;
      case FrameType.settings:
        this.connectionFrames.onSettings(flags, streamId, bytes, start, end);
        break;
      case FrameType.pushPromise:
        throw this.pushError();
      case FrameType.ping:
        this.connectionFrames.onPing(flags, streamId, bytes, start, end);
        break;
      case FrameType.goAway:
        this.connectionFrames.onGoAway(streamId, end - start);
        this.onGoAway(readUint31(bytes, start), bytes.toString('latin1', start + 8, end));
        break;
      case FrameType.windowUpdate:
        this.onWindowUpdate(streamId, bytes, start, end);
        break;
      case FrameType.continuation:
        this.onContinuation(flags, bytes, start, end);
        break;
      default:
        // Unknown frame types must be ignored (RFC 9113, 5.5).
        this.idleFrames.count();
    }
  }

  private onData(flags: number, streamId: number, bytes: Buffer, start: number, end: number): void {
    const flowBytes = end - start;
    this.replenish(flowBytes);
    let from = start;
    let to = end;
    if ((flags & Flag.padded) !== 0) {
      to -= paddingOf(bytes, start, end);
      from++;
    }
    const isLast = (flags & Flag.endStream) !== 0;
    const call = this.host.streams.get(streamId);
    this.countData(from < to || isLast, call !== undefined);
    if (call === undefined) {
      this.onClosedStream(streamId);
      return;
    }
    if (call.remoteClosed) throw new StreamError(streamId, ErrorCode.streamClosed, 'DATA after END_STREAM');
    call.onData(bytes, from, to, flowBytes);
    if (isLast) this.end(call);
  }

  private onHeaders(flags: number, streamId: number, bytes: Buffer, start: number, end: number): void {
    let from = start;
    let to = end;
    if ((flags & Flag.padded) !== 0) {
      to -= paddingOf(bytes, start, end);
      from++;
    }
    if ((flags & Flag.priority) !== 0) from += priorityBytes;
    if (from > end) throw new ConnectionError(ErrorCode.frameSizeError, 'HEADERS too short');
    if (from > to) throw protocolError('padding exceeds the frame');
    this.checkHeadersAllowed(streamId);
    const isLast = (flags & Flag.endStream) !== 0;
    if ((flags & Flag.endHeaders) !== 0) this.onBlock(streamId, isLast, bytes, from, to);
    else this.block = new HeaderBlock(streamId, isLast, bytes.subarray(from, to), this.host.limits);
  }

  private onContinuation(flags: number, bytes: Buffer, start: number, end: number): void {
    const block = this.block;
    if (block === undefined) throw protocolError('CONTINUATION without HEADERS');
    block.add(bytes.subarray(start, end));
    if ((flags & Flag.endHeaders) === 0) return;
    this.block = undefined;
    const whole = block.bytes();
    this.onBlock(block.streamId, block.endStream, whole, 0, whole.length);
  }

  private onPriority(streamId: number, length: number): void {
    if (streamId === 0) throw protocolError('PRIORITY on stream 0');
    this.idleFrames.count();
    if (length !== priorityBytes) throw this.priorityLengthError(streamId);
  }

  private onRstStream(streamId: number, bytes: Buffer, start: number, end: number): void {
    if (end - start !== 4) throw new ConnectionError(ErrorCode.frameSizeError, 'RST_STREAM with an invalid length');
    if (this.isIdle(streamId)) throw protocolError('RST_STREAM on an idle stream');
    const call = this.host.streams.get(streamId);
    if (call === undefined) this.idleFrames.count();
    else this.onReset(call, readUint32(bytes, start));
  }

  private onWindowUpdate(streamId: number, bytes: Buffer, start: number, end: number): void {
    if (end - start !== 4) throw new ConnectionError(ErrorCode.frameSizeError, 'WINDOW_UPDATE with an invalid length');
    this.idleFrames.count();
    const increment = readUint31(bytes, start);
    const { sender, streams } = this.host;
    if (streamId === 0) {
      if (increment === 0) throw protocolError('WINDOW_UPDATE with a zero increment');
      if (!sender.addWindow(increment)) throw new ConnectionError(ErrorCode.flowControlError, 'window too large');
      sender.resumeAll();
      return;
    }
    if (this.isIdle(streamId)) throw protocolError('WINDOW_UPDATE on an idle stream');
    const call = streams.get(streamId);
    if (call === undefined) return;
    if (increment === 0)
      throw new StreamError(streamId, ErrorCode.protocolError, 'WINDOW_UPDATE with a zero increment');
    call.sendWindow += increment;
    if (call.sendWindow > windowLimit) throw new StreamError(streamId, ErrorCode.flowControlError, 'window too large');
    sender.resume(call);
  }

  /**
   * Replenishes the connection window as data arrives, so that a paused stream cannot block the
   * others. The stream windows bound the buffered data.
   */
  private replenish(flowBytes: number): void {
    this.receivedBytes += flowBytes;
    const { limits, control, nowMs } = this.host;
    const isDue = this.receivedBytes >= frameBytesDefault && nowMs - this.replenishedMs >= replenishIntervalMs;
    if (!isDue && this.receivedBytes < limits.connectionWindowBytes / 2) return;
    control.windowUpdate(0, this.receivedBytes);
    this.receivedBytes = 0;
    this.replenishedMs = nowMs;
  }
}

/**
 * Records why streams were closed, to decide how to handle late frames (RFC 9113, 5.1). After a
 * local reset or an early response, frames in flight are ignored. After a reset by the peer, they
 * are an error. Stream ids that a client skipped are implicitly closed (5.1.1). The history is
 * bounded, and frames for forgotten streams are ignored.
 */
class ClosedStreams {
  private readonly reasons = new Map<number, 'byUs' | 'byPeer'>();
  /** Streams up to this id may have been evicted. */
  private forgottenTo = 0;
  private readonly gaps: { readonly after: number; readonly before: number }[] = [];

  add(id: number, reason: 'byUs' | 'byPeer'): void {
    this.reasons.set(id, reason);
    if (this.reasons.size <= closedStreamsMax) return;
    // A Map iterates in insertion order, so the first key is the oldest.
    for (const oldest of this.reasons.keys()) {
      this.reasons.delete(oldest);
      this.forgottenTo = Math.max(this.forgottenTo, oldest);
      return;
    }
  }

  /** Records that the stream ids between `after` and `before` were skipped. */
  skip(after: number, before: number): void {
    if (this.gaps.length < gapsMax) this.gaps.push({ after, before });
  }

  /** Returns why a stream is closed. `id` must not exceed the last opened stream id. */
  reason(id: number): Closed {
    const reason = this.reasons.get(id);
    if (reason !== undefined) return reason;
    if (this.gaps.some(({ after, before }) => id > after && id < before)) return 'skipped';
    return id <= this.forgottenTo ? 'forgotten' : 'normally';
  }
}

/** Reassembles a header block from a HEADERS frame and its CONTINUATION frames. */
class HeaderBlock {
  readonly streamId: number;
  /** Whether the HEADERS frame had END_STREAM. */
  readonly endStream: boolean;
  private readonly limits: H2Limits;
  private readonly parts: Buffer[];
  private sizeBytes: number;

  constructor(streamId: number, endStream: boolean, first: Buffer, limits: H2Limits) {
    this.streamId = streamId;
    this.endStream = endStream;
    this.limits = limits;
    this.parts = [first];
    this.sizeBytes = first.length;
  }

  /**
   * Appends a fragment. Exceeding a limit throws ConnectionError, because skipping a block would
   * desynchronize HPACK.
   */
  add(part: Buffer): void {
    this.parts.push(part);
    this.sizeBytes += part.length;
    if (this.parts.length > this.limits.continuationsMax || this.sizeBytes > this.limits.headerBlockBytesMax) {
      throw new ConnectionError(ErrorCode.enhanceYourCalm, 'header block too large');
    }
  }

  /** Returns the complete block. */
  bytes(): Buffer {
    return Buffer.concat(this.parts);
  }
}

/**
 * Returns the pad length of a DATA or HEADERS frame (RFC 9113, 6.1). Throws ConnectionError if the
 * padding does not fit.
 */
function paddingOf(bytes: Buffer, start: number, end: number): number {
  if (start === end) throw new ConnectionError(ErrorCode.frameSizeError, 'padded frame without a pad length');
  const paddingBytes = bytes[start]!;
  if (paddingBytes >= end - start) throw protocolError('padding exceeds the frame');
  return paddingBytes;
}
