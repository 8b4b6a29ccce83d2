/**
 * Reserves the memory of a read's response before it is built. A read that outgrows what is
 * available releases everything, waits for a larger reservation and starts over.
 */
import { KvError } from '@quorate/proto';
import type { Reply, ResponseMemory, ServerCall } from '@quorate/rpc';
import { responseTooLarge } from '../consensus/reply.ts';

/** Thrown to unwind a read that has to wait. It has no stack trace, which would be wasted. */
const mustWait = new KvError('tooManyRequests');

/** Uses `private` because `#` fields slow down construction. */
export class ReservedReply<Res> implements Reply<Res> {
  readonly memory: ResponseMemory;
  /** The size of the largest response. */
  bytesMax: number;
  private readonly reply: Reply<Res>;
  private readonly call: Partial<Pick<ServerCall, 'onCancel'>>;
  private readonly read: (reply: ReservedReply<Res>) => void;
  private isReserved = false;
  private wantedBytes = 0;

  /** `read` starts the read over. */
  constructor(
    memory: ResponseMemory,
    reply: Reply<Res>,
    call: Partial<Pick<ServerCall, 'onCancel'>>,
    read: (reply: ReservedReply<Res>) => void,
  ) {
    this.memory = memory;
    this.bytesMax = memory.responseBytesMax;
    this.reply = reply;
    this.call = call;
    this.read = read;
  }

  /** Declares that a large response will be passed to {@link pieces}. */
  expectPieces(): void {
    this.bytesMax = Math.max(this.bytesMax, this.memory.listBytesMax);
  }

  /**
   * Grows the reservation to `bytes`. Otherwise, it throws an error that the read must pass to
   * {@link fail}. A read whose size is still unknown then waits for twice as much.
   */
  reserve(bytes: number, size: 'final' | 'growing'): void {
    if (bytes > this.bytesMax) throw responseTooLarge();
    if (!this.memory.tryReserve(bytes)) {
      this.wantedBytes = size === 'final' ? bytes : Math.min(2 * bytes, this.bytesMax);
      throw mustWait;
    }
    this.isReserved ||= bytes > 0;
  }

  ok(response: Res): void {
    this.reply.ok(response);
  }

  encoded(bytes: Buffer): void {
    if (this.isReserved || this.memory.tryReserve(bytes.length)) this.reply.encoded(bytes);
    else this.wait(bytes.length);
  }

  pieces(pieces: readonly Buffer[]): void {
    this.reply.pieces(pieces);
  }

  fail(error: unknown): void {
    if (error === mustWait) this.wait(this.wantedBytes);
    else this.reply.fail(error);
  }

  private wait(bytes: number): void {
    let isWaiting = true;
    this.memory.reserve(bytes, () => {
      isWaiting = false;
      this.isReserved = true;
      this.read(this);
    });
    this.call.onCancel?.(() => {
      if (!isWaiting) return;
      this.memory.release();
      this.reply.fail(new KvError('requestCanceled'));
    });
  }
}
