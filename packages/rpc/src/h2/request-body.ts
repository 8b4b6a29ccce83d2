/** Buffers messages that do not map one-to-one to DATA frames until they can be delivered. */
import { Fifo } from '@quorate/base';
import { StatusError } from '../error-status.ts';
import { FrameError, MessageDecoder } from '../message-decoder.ts';

/** Estimated memory overhead of each buffered chunk. */
const pieceOverheadBytes = 256;

export class RequestBody {
  /** Bytes not parsed yet. */
  waitingBytes = 0;
  /** Memory in use by unparsed chunks and undelivered messages. */
  heldBytes = 0;
  private readonly decoder: MessageDecoder;
  /** Chunks not parsed yet. */
  private readonly pieces = new Fifo<Buffer>();
  /**
   * Length-prefixed messages parsed from the last chunk. Those from `nextFrame` on are undelivered.
   */
  private frames: Buffer[] = [];
  private nextFrame = 0;

  constructor(receiveBytesMax: number, isGzip: boolean) {
    this.decoder = new MessageDecoder(receiveBytesMax, isGzip);
  }

  /** Appends a chunk. */
  add(piece: Buffer): void {
    this.pieces.push(piece);
    this.waitingBytes += piece.length;
    this.heldBytes += piece.length + pieceOverheadBytes;
  }

  /**
   * Returns the next complete message with its prefix, without consuming it, or undefined if more
   * data is needed. Throws StatusError on invalid framing, after which the body is unusable.
   */
  peek(): Buffer | undefined {
    while (this.nextFrame === this.frames.length) {
      const piece = this.takePiece();
      if (piece === undefined) return undefined;
      this.frames = this.cut(piece);
      this.nextFrame = 0;
    }
    return this.frames[this.nextFrame];
  }

  /** Consumes the message that {@link peek} returned. */
  drop(frame: Buffer): void {
    this.nextFrame++;
    this.heldBytes -= frame.length;
  }

  private takePiece(): Buffer | undefined {
    const piece = this.pieces.shift();
    if (piece === undefined) return undefined;
    this.waitingBytes -= piece.length;
    this.heldBytes -= pieceOverheadBytes;
    return piece;
  }

  private cut(piece: Buffer): Buffer[] {
    try {
      return this.decoder.write(piece);
    } catch (error) {
      if (error instanceof FrameError) throw new StatusError(error.status, error.message, { cause: error });
      throw error;
    }
  }
}
