/** Writes SETTINGS, PING, GOAWAY, RST_STREAM and WINDOW_UPDATE frames. */
import { type ErrorCode, Flag, FrameType, frameHeaderBytes, writeFrameHeader, writeUint32 } from './frames.ts';
import type { Output } from './output.ts';

/** One entry of a SETTINGS frame. */
export type SettingEntry = readonly [id: number, value: number];

/** Maximum size of GOAWAY debug data. */
const debugBytesMax = 256;

export class ControlFrames {
  private readonly output: Output;

  constructor(output: Output) {
    this.output = output;
  }

  settings(entries: readonly SettingEntry[]): void {
    const at = this.frame(entries.length * 6, FrameType.settings, 0, 0);
    entries.forEach(([id, value], i) => {
      this.output.chunk.writeUInt16BE(id, at + i * 6);
      this.output.chunk.writeUInt32BE(value, at + i * 6 + 2);
    });
  }

  settingsAck(): void {
    this.frame(0, FrameType.settings, Flag.ack, 0);
  }

  /** Writes a PING with the eight bytes of `payload` that begin at `start`. */
  ping(payload: Buffer, start: number, flags: number): void {
    const at = this.frame(8, FrameType.ping, flags, 0);
    payload.copy(this.output.chunk, at, start, start + 8);
  }

  /** Writes a WINDOW_UPDATE. Stream 0 refers to the connection window. */
  windowUpdate(streamId: number, bytes: number): void {
    const at = this.frame(4, FrameType.windowUpdate, 0, streamId);
    writeUint32(this.output.chunk, at, bytes);
  }

  rstStream(streamId: number, code: ErrorCode): void {
    const at = this.frame(4, FrameType.rstStream, 0, streamId);
    writeUint32(this.output.chunk, at, code);
  }

  /** Writes a GOAWAY, which announces that streams above `lastStreamId` will not be processed. */
  goAway(lastStreamId: number, code: ErrorCode, debug = ''): void {
    const text = Buffer.from(debug).subarray(0, debugBytesMax);
    const at = this.frame(8 + text.length, FrameType.goAway, 0, 0);
    writeUint32(this.output.chunk, at, lastStreamId);
    writeUint32(this.output.chunk, at + 4, code);
    text.copy(this.output.chunk, at + 8);
  }

  /** Reserves a frame, writes its header and returns the offset of its payload. */
  private frame(length: number, type: number, flags: number, streamId: number): number {
    const at = this.output.reserve(frameHeaderBytes + length);
    writeFrameHeader(this.output.chunk, at, length, type, flags, streamId);
    return at + frameHeaderBytes;
  }
}
