/**
 * Splits socket reads into frames. A frame within one read is passed on as a range of it, without
 * allocation. A frame that spans reads is copied into a buffer of exactly its size.
 */
import { ErrorCode, frameHeaderBytes, readUint31 } from './frames.ts';
import { ConnectionError } from './h2-errors.ts';

export interface FrameSink {
  /**
   * Receives a frame whose payload is [start, end) of `bytes`. The buffer is never reused, so views
   * of it may be retained.
   */
  onFrame(type: number, flags: number, streamId: number, bytes: Buffer, start: number, end: number): void;
  /** Whether frame delivery should stop. */
  readonly closed: boolean;
}

export class FrameReader {
  private readonly frameBytesMax: number;
  /**
   * The incomplete frame from the last read. It is header-sized until the frame length is known.
   */
  private partial: Buffer = noBytes;
  /** Number of bytes received in `partial`. */
  private arrived = 0;

  /** `frameBytesMax` is the maximum accepted payload size (SETTINGS_MAX_FRAME_SIZE). */
  constructor(frameBytesMax: number) {
    this.frameBytesMax = frameBytesMax;
  }

  /**
   * Passes each frame that `chunk` completes to `sink`. Throws ConnectionError for an oversized
   * frame.
   */
  read(chunk: Buffer, sink: FrameSink): void {
    let at = this.arrived === 0 ? 0 : this.complete(chunk, sink);
    const length = chunk.length;
    while (length - at >= frameHeaderBytes && !sink.closed) {
      const end = at + frameHeaderBytes + this.payloadBytes(chunk, at);
      if (end > length) break;
      sink.onFrame(chunk[at + 3]!, chunk[at + 4]!, readUint31(chunk, at + 5), chunk, at + frameHeaderBytes, end);
      at = end;
    }
    if (at < length && !sink.closed) this.hold(chunk, at);
  }

  /**
   * Continues the partial frame and delivers it once complete. Returns the next offset in `chunk`.
   */
  private complete(chunk: Buffer, sink: FrameSink): number {
    let at = 0;
    if (this.arrived < frameHeaderBytes) {
      at = this.take(chunk, at, frameHeaderBytes);
      if (this.arrived < frameHeaderBytes) return at;
      this.allocateFrame();
    }
    at = this.take(chunk, at, this.partial.length);
    if (this.arrived < this.partial.length) return at;
    const frame = this.partial;
    this.partial = noBytes;
    this.arrived = 0;
    sink.onFrame(frame[3]!, frame[4]!, readUint31(frame, 5), frame, frameHeaderBytes, frame.length);
    return at;
  }

  private hold(chunk: Buffer, at: number): void {
    this.partial = Buffer.allocUnsafeSlow(frameHeaderBytes);
    const next = this.take(chunk, at, frameHeaderBytes);
    if (this.arrived < frameHeaderBytes) return;
    this.allocateFrame();
    this.take(chunk, next, this.partial.length);
  }

  /** Copies from `chunk` until `partial` holds `goal` bytes or the chunk is exhausted. */
  private take(chunk: Buffer, at: number, goal: number): number {
    const count = Math.min(goal - this.arrived, chunk.length - at);
    chunk.copy(this.partial, this.arrived, at, at + count);
    this.arrived += count;
    return at + count;
  }

  private allocateFrame(): void {
    const header = this.partial;
    this.partial = Buffer.allocUnsafeSlow(frameHeaderBytes + this.payloadBytes(header, 0));
    header.copy(this.partial);
  }

  private payloadBytes(bytes: Buffer, at: number): number {
    const length = (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
    if (length > this.frameBytesMax) throw new ConnectionError(ErrorCode.frameSizeError, 'frame too large');
    return length;
  }
}

const noBytes: Buffer = Buffer.alloc(0);
