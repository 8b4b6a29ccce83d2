/**
 * Parses HTTP/2 frames from a reused read buffer. DATA payloads, which are most of the traffic, are
 * passed on in chunks without copying.
 */
import { FrameType, frameHeaderBytes, windowMax } from './h2-frames.ts';

export interface FrameListener {
  /** Receives bytes [start, end) of a DATA payload. They are valid only during this call. */
  onPayload(stream: number, bytes: Buffer, start: number, end: number): void;
  /** Called when a DATA frame with a payload of `length` bytes is complete. */
  onData(stream: number, flags: number, length: number): void;
  /** Receives any other frame. Its header starts at `at`, and its payload ends at `end`. */
  onFrame(bytes: Buffer, at: number, end: number): void;
}

const nothing: Buffer = Buffer.alloc(0);

export class FrameReader {
  readonly #listener: FrameListener;
  /** Buffered start of an incomplete frame header or non-DATA frame. */
  #beginning: Buffer = nothing;
  /** The DATA frame being read, and how many of its payload bytes are still missing. */
  #stream = 0;
  #flags = 0;
  #length = 0;
  #missing = 0;

  constructor(listener: FrameListener) {
    this.#listener = listener;
  }

  read(chunk: Buffer): void {
    const bytes = this.#beginning.length === 0 ? chunk : Buffer.concat([this.#beginning, chunk]);
    let at = this.#missing === 0 ? 0 : this.#readPayload(bytes, 0);
    while (bytes.length - at >= frameHeaderBytes) {
      const length = (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
      const start = at + frameHeaderBytes;
      if (bytes[at + 3]! === FrameType.data) {
        this.#flags = bytes[at + 4]!;
        this.#stream = bytes.readUInt32BE(at + 5) & windowMax;
        this.#length = this.#missing = length;
        at = this.#readPayload(bytes, start);
      } else {
        if (start + length > bytes.length) break;
        this.#listener.onFrame(bytes, at, start + length);
        at = start + length;
      }
    }
    this.#beginning = at === bytes.length ? nothing : Buffer.from(bytes.subarray(at));
  }

  /** Passes on the available payload bytes starting at `at`, and returns the offset after them. */
  #readPayload(bytes: Buffer, at: number): number {
    const end = Math.min(at + this.#missing, bytes.length);
    this.#missing -= end - at;
    if (end > at) this.#listener.onPayload(this.#stream, bytes, at, end);
    if (this.#missing === 0) this.#listener.onData(this.#stream, this.#flags, this.#length);
    return end;
  }
}
