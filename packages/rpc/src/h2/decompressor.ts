/**
 * Decompresses messages (gzip, deflate), only so much in each turn. It is done on the spot, since
 * the thread pool belongs to the disk; but only so much per turn, since a few kilobytes of request
 * may cost milliseconds. The rest waits for the next turn.
 */
import { constants } from 'node:buffer';
import { unzipSync } from 'node:zlib';
import type { Clock } from '@quorate/base';
import { Status } from '@quorate/proto';
import { StatusError } from '../error-status.ts';

/** Decompressed bytes after which a turn has done enough; about a millisecond's worth. */
const turnBytesMax = 512 * 1024;

export class Decompressor {
  private readonly clock: Clock;
  private turnBytes = 0;
  private waiting: (() => void)[] = [];

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Whether this turn may decompress one more message. */
  get isFree(): boolean {
    return this.turnBytes < turnBytesMax;
  }

  /** Calls `fn` in a later turn, once {@link isFree}. */
  whenFree(fn: () => void): void {
    this.waiting.push(fn);
  }

  /** Decompresses gzip or deflate, and stops at `bytesMax` of output. Throws StatusError. */
  decompress(message: Buffer, bytesMax: number): Buffer {
    // zlib throws for a limit outside this range.
    const maxOutputLength = Math.min(Math.max(1, bytesMax), constants.MAX_LENGTH);
    if (this.turnBytes === 0) this.clock.soon(() => this.nextTurn());
    try {
      const content = unzipSync(message, { maxOutputLength });
      this.turnBytes += content.length + message.length;
      return content;
    } catch (error) {
      this.turnBytes += maxOutputLength + message.length;
      throw statusOf(error, maxOutputLength);
    }
  }

  private nextTurn(): void {
    this.turnBytes = 0;
    const waiting = this.waiting;
    this.waiting = [];
    let served = 0;
    while (served < waiting.length && this.isFree) waiting[served++]?.();
    // Calls that could not be served yet go before those that arrived meanwhile.
    this.waiting = [...waiting.slice(served), ...this.waiting];
  }
}

function statusOf(error: unknown, messageBytesMax: number): StatusError {
  if ((error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE') {
    const text = `grpc: received message after decompression larger than max (${messageBytesMax})`;
    return new StatusError(Status.RESOURCE_EXHAUSTED, text, { cause: error });
  }
  const reason = error instanceof Error ? error.message : String(error);
  const text = `grpc: failed to decompress the received message: ${reason}`;
  return new StatusError(Status.INTERNAL, text, { cause: error });
}
