/** The calls of an HTTP/2 connection, and the memory of the output that has left their streams. */
import type { Socket } from 'node:net';
import type { Timer } from '@quorate/base';
import { type Pool, Reservation } from '../budget/pool.ts';
import { CallGroup, type GroupedCall } from '../calls/call-group.ts';
import type { ServeOptions } from '../server-options.ts';
import type { DeadlineWheel } from './deadline-wheel.ts';
import { type ProbeHost, UploadProbe } from './upload-probe.ts';

/** The connection interface that its group of calls uses. */
export interface GroupHost extends ProbeHost {
  readonly options: ServeOptions;
  readonly socket: Socket;
  readonly wheel: DeadlineWheel;
  /** Time of the current socket read. */
  readonly nowMs: number;
  readonly closed: boolean;
  fail(reason: string): void;
}

export class ConnectionCalls extends CallGroup {
  /**
   * Bytes received of requests that exceed the stream window. A client may send those one after
   * another, so any of them counts as progress for all.
   */
  uploadedBytes = 0;
  readonly #host: GroupHost;
  #output: Reservation | undefined;
  /** The progress of the socket at the previous check for stalls. */
  #checkedBytes = -1;
  /** Created when the first request waits for memory. */
  #probe: UploadProbe | undefined;

  constructor(host: GroupHost) {
    super(host.options);
    this.#host = host;
    host.socket.on('drain', () => this.countOutput(0));
  }

  /** Bytes that the socket has passed to the kernel. */
  get flushedBytes(): number {
    const { socket } = this.#host;
    return socket.bytesWritten - socket.writableLength;
  }

  /** Counts the socket's backlog, and the `outputBytes` that are yet to be written to it. */
  countOutput(outputBytes: number): void {
    if (this.account === undefined) return;
    const { closed, socket } = this.#host;
    // No event reports that a smaller backlog has been written.
    const socketBytes = socket.writableNeedDrain ? socket.writableLength : 0;
    this.#output ??= new Reservation(this.account.responses);
    this.#output.resize(closed ? 0 : outputBytes + socketBytes);
  }

  override startDeadline(call: GroupedCall, timeoutMs: number): Timer {
    return this.#host.wheel.set(call, this.#host.nowMs, timeoutMs);
  }

  override requestWaits(): void {
    this.#probe ??= new UploadProbe(this.#host, this);
    this.#probe.start();
  }

  uploaderResponded(): void {
    this.#probe?.acknowledged();
  }

  override close(): void {
    super.close();
    this.#probe?.stop();
    this.#output?.resize(0);
  }

  /** Closes the connection of a client that has stopped reading, if others need its memory. */
  disconnectFrozen(othersWait: boolean): void {
    const host = this.#host;
    if (othersWait && !host.closed) host.fail('the client stopped reading while the member is short of memory');
  }

  protected override evictStalled(pool: Pool, othersWait: boolean): void {
    // A paused process delays only itself, and would retry its evicted writes out of order.
    if (pool === this.account!.requests.pool && !othersWait) return;
    super.evictStalled(pool, othersWait);
    if (pool !== this.account!.responses.pool) return;
    const { flushedBytes } = this;
    if (this.#host.socket.writableNeedDrain && flushedBytes === this.#checkedBytes) this.disconnectFrozen(othersWait);
    this.#checkedBytes = flushedBytes;
  }
}
