/**
 * Writes a connection's output to its socket and applies backpressure. Above one threshold of
 * unsent bytes, data is queued on streams. Above a higher one, reading from the peer stops too.
 */
import type { Socket } from 'node:net';
import type { Clock } from '@quorate/base';
import type { H2Limits } from './connection-limits.ts';
import type { Output } from './output.ts';
import type { Sender } from './sender.ts';

export interface WriterParts {
  readonly socket: Socket;
  readonly output: Output;
  readonly sender: Sender;
  readonly limits: H2Limits;
  readonly clock: Clock;
  /** Flushes the connection after streams have resumed. */
  readonly flush: () => void;
}

/** One read of 64 KiB per pause is 2.6 MB/s. */
const throttleMs = 25;

export class SocketWriter {
  private readonly parts: WriterParts;
  private readingStopped = false;
  private isThrottled = false;
  private resumeScheduled = false;
  private closed = false;

  constructor(parts: WriterParts) {
    this.parts = parts;
    parts.socket.on('drain', () => this.onDrain());
  }

  /** Writes the buffered output. */
  write(): void {
    const { socket, output, sender, limits } = this.parts;
    if (this.closed) return;
    output.flush(socket);
    const pendingBytes = socket.writableLength;
    sender.congested = pendingBytes > limits.socketBytesMax;
    if (pendingBytes > limits.socketBytesStop) this.stopReading();
    if (sender.hasScheduled && !sender.congested && sender.window > 0) this.resumeSoon();
  }

  /** Stops reading for a moment. A longer pause could withhold the frames that free memory. */
  throttle(): void {
    if (this.isThrottled) return;
    const { socket, clock } = this.parts;
    this.isThrottled = true;
    socket.pause();
    clock.after(throttleMs, () => {
      this.isThrottled = false;
      if (!this.readingStopped) socket.resume();
    });
  }

  /** Flushes the output and ends the socket. Nothing is written afterward. */
  end(): void {
    if (this.closed) return;
    this.write();
    const { socket } = this.parts;
    socket.end();
    this.close();
    // Keep reading in order to see the peer's FIN.
    socket.resume();
  }

  /** Discards unwritten output. */
  close(): void {
    this.closed = true;
    this.parts.output.clear();
  }

  private stopReading(): void {
    if (this.readingStopped) return;
    this.readingStopped = true;
    this.parts.socket.pause();
  }

  private onDrain(): void {
    const { socket, sender } = this.parts;
    sender.congested = false;
    if (this.readingStopped) {
      this.readingStopped = false;
      socket.resume();
    }
    if (sender.hasScheduled) this.resumeSoon();
  }

  /**
   * Resumes blocked streams in a later event loop iteration, so that a large response on a fast
   * socket does not block the process.
   */
  private resumeSoon(): void {
    if (this.resumeScheduled) return;
    this.resumeScheduled = true;
    this.parts.clock.soon(() => {
      this.resumeScheduled = false;
      if (this.closed) return;
      this.parts.sender.resumeAll();
      this.parts.flush();
    });
  }
}
