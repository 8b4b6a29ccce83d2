/**
 * Splits the body of a gRPC call into its length-prefixed messages:
 *
 *   offset 0  1 byte   compressed flag, 0 or 1
 *   offset 1  4 bytes  length of the message, big endian
 *   offset 5  message
 *
 * The length is checked before anything is buffered. Memory grows with the bytes received, not with
 * the declared length.
 */
import { Status, type StatusCode } from '@quorate/proto';
import { tooLargeText } from './error-status.ts';

/** Size of the gRPC message prefix. */
const messageHeaderBytes = 5;

/** Invalid gRPC message framing. Statuses and messages match grpc-go. */
export class FrameError extends Error {
  readonly status: StatusCode;

  constructor(status: StatusCode, message: string) {
    super(message);
    this.name = 'FrameError';
    this.status = status;
  }
}

// Initial buffer size for a message that spans chunks.
const initialBufferBytes = 16 * 1024;
/**
 * Buffer size as a multiple of the bytes received. One full 16 KiB frame allocates enough for a 64
 * KiB message.
 */
const growthFactor = 4;

/** An incremental decoder for the body of one call. */
export class MessageDecoder {
  readonly #limitBytes: number;
  readonly #compressed: boolean;
  #buffer: Buffer = Buffer.alloc(0);
  /** Number of buffered bytes of the incomplete message. */
  #held = 0;
  /** Size of the incomplete message including its prefix, or 0 until the prefix is complete. */
  #frameBytes = 0;

  /** `compressed` is true if the call has a grpc-encoding, which allows the compressed flag. */
  constructor(limitBytes: number, compressed: boolean) {
    this.#limitBytes = limitBytes;
    this.#compressed = compressed;
  }

  /**
   * Returns the prefixed messages that `data` completes, as views of `data` where possible. Throws
   * FrameError for an invalid prefix or a length over the limit, after which the decoder is
   * unusable.
   */
  write(data: Buffer): Buffer[] {
    const frames: Buffer[] = [];
    let at = 0;
    while (at < data.length) {
      if (this.#held === 0 && data.length - at >= messageHeaderBytes) {
        const frameBytes = this.#frameSize(data, at);
        const end = at + frameBytes;
        if (end <= data.length) {
          frames.push(data.subarray(at, end));
          at = end;
          continue;
        }
        this.#frameBytes = frameBytes;
      }
      at = this.#hold(data, at);
      if (this.#frameBytes > 0 && this.#held === this.#frameBytes) frames.push(this.#takeHeld());
    }
    return frames;
  }

  #frameSize(bytes: Buffer, at: number): number {
    const flag = bytes.readUInt8(at);
    if (flag > 1) throw new FrameError(Status.INTERNAL, `grpc: received unexpected payload format ${flag}`);
    if (flag === 1 && !this.#compressed) {
      throw new FrameError(Status.INTERNAL, 'grpc: compressed flag set with identity or empty encoding');
    }
    const size = bytes.readUInt32BE(at + 1);
    if (size > this.#limitBytes) throw new FrameError(Status.RESOURCE_EXHAUSTED, tooLargeText(size, this.#limitBytes));
    return messageHeaderBytes + size;
  }

  /**
   * Copies at most the missing bytes of the incomplete message. Returns the next offset in `data`.
   */
  #hold(data: Buffer, at: number): number {
    const goal = this.#frameBytes > 0 ? this.#frameBytes : messageHeaderBytes;
    const count = Math.min(goal - this.#held, data.length - at);
    this.#reserve(this.#held + count);
    data.copy(this.#buffer, this.#held, at, at + count);
    this.#held += count;
    if (this.#frameBytes === 0 && this.#held === messageHeaderBytes)
      this.#frameBytes = this.#frameSize(this.#buffer, 0);
    return at + count;
  }

  #reserve(bytes: number): void {
    if (bytes <= this.#buffer.length) return;
    const generous = Math.min(Math.max(initialBufferBytes, bytes * growthFactor), this.#frameBytes);
    const buffer = Buffer.allocUnsafeSlow(Math.max(bytes, generous));
    this.#buffer.copy(buffer, 0, 0, this.#held);
    this.#buffer = buffer;
  }

  #takeHeld(): Buffer {
    const frame = this.#buffer.subarray(0, this.#held);
    this.#buffer = Buffer.alloc(0);
    this.#held = 0;
    this.#frameBytes = 0;
    return frame;
  }
}
