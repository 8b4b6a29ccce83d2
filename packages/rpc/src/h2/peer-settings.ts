/** Validates and applies the peer's SETTINGS (RFC 9113, 6.5). */
import {
  ErrorCode,
  frameBytesDefault,
  frameBytesLimit,
  frameBytesSentMax,
  readUint32,
  Setting,
  windowLimit,
} from './frames.ts';
import { ConnectionError } from './h2-errors.ts';
import { encodeTableSize } from './hpack-encoder.ts';
import type { Sender } from './sender.ts';
import type { Stream } from './stream.ts';

/** Size of one setting: a 16-bit id and a 32-bit value. */
export const settingBytes = 6;

export class PeerSettings {
  /** The peer's SETTINGS_MAX_CONCURRENT_STREAMS. */
  concurrentStreamsMax: number = Number.POSITIVE_INFINITY;
  private readonly sender: Sender;
  private readonly other: 'client' | 'server';
  private readonly openStreams: () => Stream[];
  private headerTableBytes = 4_096;
  private windowsGrew = false;

  /** `other` is the role of the peer. */
  constructor(sender: Sender, openStreams: () => Stream[], other: 'client' | 'server') {
    this.sender = sender;
    this.other = other;
    this.openStreams = openStreams;
  }

  /** Applies the settings in [start, end) of `bytes`, in order. Throws ConnectionError. */
  apply(bytes: Buffer, start: number, end: number): void {
    for (let at = start; at < end; at += settingBytes) {
      this.applyOne(bytes.readUInt16BE(at), readUint32(bytes, at + 2));
    }
  }

  /**
   * Resumes streams whose windows grew. Call it after writing the acknowledgment, because the peer
   * need not expect the new settings to apply before that.
   */
  resumeStreams(): void {
    if (!this.windowsGrew) return;
    this.windowsGrew = false;
    for (const stream of this.openStreams()) this.sender.resume(stream);
  }

  private applyOne(id: number, value: number): void {
    switch (id) {
      case Setting.headerTableSize:
        // The next block must confirm a smaller table (RFC 7541, 4.2). The encoder never uses it.
        if (value < this.headerTableBytes) this.sender.tableSizeUpdate = encodeTableSize(0);
        this.headerTableBytes = value;
        break;
      case Setting.enablePush:
        if (value > 1) throw new ConnectionError(ErrorCode.protocolError, 'ENABLE_PUSH is neither 0 nor 1');
        if (value === 1 && this.other === 'server') {
          throw new ConnectionError(ErrorCode.protocolError, 'a server cannot enable push');
        }
        break;
      case Setting.maxConcurrentStreams:
        this.concurrentStreamsMax = value;
        break;
      case Setting.initialWindowSize:
        if (value > windowLimit) throw new ConnectionError(ErrorCode.flowControlError, 'initial window too large');
        this.changeStreamWindows(value);
        break;
      case Setting.maxFrameSize:
        if (value < frameBytesDefault || value > frameBytesLimit) {
          throw new ConnectionError(ErrorCode.protocolError, 'MAX_FRAME_SIZE out of range');
        }
        this.sender.frameBytesMax = Math.min(value, frameBytesSentMax);
        break;
      default:
        // Ignore advisory and unknown settings.
        break;
    }
  }

  /**
   * Adjusts the windows of open streams by the difference, which can make them negative (RFC 9113,
   * 6.9.2).
   */
  private changeStreamWindows(value: number): void {
    const change = value - this.sender.streamWindow;
    this.sender.streamWindow = value;
    for (const stream of this.openStreams()) {
      stream.sendWindow += change;
      if (stream.sendWindow > windowLimit) throw new ConnectionError(ErrorCode.flowControlError, 'window too large');
    }
    if (change > 0) this.windowsGrew = true;
  }
}
