/**
 * Writes a connection's output to its socket, and stops reading from clients that do not read their
 * answers. While the socket holds much that the client has not read, answers wait on their streams;
 * while it holds very much, nothing more is read from that client either.
 */
import type { Socket } from 'node:net';
import type { Clock } from '@quorate/base';
import { type BulkWriter, bulkBytesMax, bulkBytesMin, noteShortWrite } from './bulk-writer.ts';
import type { H2Limits } from './connection-limits.ts';
import type { Output } from './output.ts';
import type { Sender } from './sender.ts';

export interface WriterParts {
  readonly socket: Socket;
  readonly output: Output;
  readonly sender: Sender;
  readonly limits: H2Limits;
  readonly clock: Clock;
  /** Has the connection write again, streams having gone on. */
  readonly flush: () => void;
  /** For long answers: another thread that can write to the socket. */
  readonly bulkOf?: (socket: Socket) => BulkWriter | undefined;
}

const noBytes = Buffer.alloc(0);

export class SocketWriter {
  private readonly parts: WriterParts;
  private bulk: BulkWriter | undefined;
  private readingStopped = false;
  private resumeScheduled = false;
  private closed = false;
  private takenListeners: (() => void)[] = [];

  constructor(parts: WriterParts) {
    this.parts = parts;
    parts.socket.on('drain', () => this.onDrain());
  }

  /** Writes what has been gathered; whether there was anything. */
  write(): boolean {
    const { socket, output, sender, limits } = this.parts;
    if (this.closed) return false;
    const hadOutput = output.sizeBytes > 0;
    if ((output.sizeBytes >= bulkBytesMin || this.bulk?.isBusy === true) && this.writesBulk()) return hadOutput;
    if (hadOutput && this.bulk === undefined) noteShortWrite();
    output.flush(socket);
    const pendingBytes = socket.writableLength;
    sender.congested = pendingBytes > limits.socketBytesMax;
    if (pendingBytes > limits.socketBytesStop) this.stopReading();
    if (sender.hasLine && !sender.congested && sender.window > 0) this.resumeSoon();
    this.tellIfTaken();
    return hadOutput;
  }

  /** True when another thread writes: what is gathered meanwhile follows. */
  private writesBulk(): boolean {
    const { socket, output, sender, limits, bulkOf } = this.parts;
    this.bulk ??= bulkOf?.(socket);
    if (this.bulk === undefined) return false;
    if (!this.bulk.isBusy) {
      if (socket.writableLength > 0) return false;
      const { pieces, written } = output.takeAll();
      this.bulk.write(pieces, (atOnce) => {
        written();
        this.onBulkWritten(atOnce);
      });
    }
    sender.congested = true;
    if (output.sizeBytes > limits.socketBytesStop) this.stopReading();
    return true;
  }

  /**
   * A client that takes everything at once is sent more each time. Of others as little as possible
   * is on its way: the answer to a ping, for example, has to wait behind it.
   */
  private onBulkWritten(atOnce: boolean): void {
    if (this.closed) return;
    const { sender, limits } = this.parts;
    sender.socketBytesMax = atOnce ? Math.min(2 * sender.socketBytesMax, bulkBytesMax()) : limits.socketBytesMax;
    this.onDrain();
    sender.resumeAll();
    this.parts.flush();
  }

  /** Calls `fn` once everything that was gathered until now is written; never if it is dropped. */
  whenTaken(fn: () => void): void {
    this.takenListeners.push(fn);
  }

  /** Writes what has been gathered and then the end; nothing is written after that. */
  end(): void {
    if (this.closed) return;
    this.write();
    const { socket, output } = this.parts;
    if (this.bulk?.isBusy === true) {
      const { pieces } = output.takeAll();
      this.bulk.whenDone(() => {
        for (const piece of pieces) socket.write(piece);
        socket.end();
      });
    } else {
      socket.end();
    }
    this.close();
    // Reads on, so that the client's end is seen.
    socket.resume();
  }

  /** Drops what was not written. */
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
    if (this.bulk?.isBusy === true) return;
    sender.congested = false;
    this.tellIfTaken();
    if (this.readingStopped) {
      this.readingStopped = false;
      socket.resume();
    }
    if (sender.hasLine) this.resumeSoon();
  }

  /** The memory of an answer is free when neither the output nor the socket refers to it. */
  private tellIfTaken(): void {
    const { socket, output } = this.parts;
    if (this.closed || this.takenListeners.length === 0 || output.sizeBytes > 0 || this.bulk?.isBusy === true) return;
    const listeners = this.takenListeners.splice(0);
    const tell = (error?: Error | null): void => {
      if (!error && !this.closed) for (const listener of listeners) listener();
    };
    // No 'drain' follows a short write that is still under way, as all are with TLS.
    if (socket.writableLength > 0) socket.write(noBytes, tell);
    else tell();
  }

  /**
   * Goes on with answers that had to wait, on another turn: a socket that takes everything at once
   * must not keep the rest of the process waiting for the length of a large answer.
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
