/**
 * Decompresses gzip and deflate messages synchronously, because the thread pool is reserved for
 * disk I/O. A few kilobytes of input can cost milliseconds, so each event loop iteration has a
 * budget and further messages wait for the next one.
 */
import { constants } from 'node:buffer';
import { unzipSync } from 'node:zlib';
import type { Clock } from '@quorate/base';
import { Status } from '@quorate/proto';
import { StatusError } from '../error-status.ts';

/** Decompression budget per event loop iteration, about one millisecond of work. */
const turnBytesMax = 512 * 1024;

export class Decompressor {
  private readonly clock: Clock;
  private turnBytes = 0;
  private waiting: (() => void)[] = [];

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Whether budget remains in this event loop iteration. */
  get isFree(): boolean {
    return this.turnBytes < turnBytesMax;
  }

  /** Calls `fn` in a later event loop iteration, once budget is available. */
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
    // Calls that are still waiting keep their place ahead of new ones.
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
