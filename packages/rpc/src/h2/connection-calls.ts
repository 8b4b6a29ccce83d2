/** The calls of an HTTP/2 connection, and the memory of the output that has left their streams. */
import type { Socket } from 'node:net';
import type { Timer } from '@quorate/base';
import { type Pool, Reservation } from '../budget/pool.ts';
import { CallGroup, type GroupedCall } from '../calls/call-group.ts';
import type { ServeOptions } from '../server-options.ts';
import type { DeadlineWheel } from './deadline-wheel.ts';
import { type Uploader, UploadProbe } from './upload-probe.ts';

/** The connection interface that its group of calls uses. */
export interface GroupHost {
  readonly peer: string;
  readonly options: ServeOptions;
  readonly socket: Socket;
  readonly wheel: DeadlineWheel;
  /** Time of the current socket read. */
  readonly nowMs: number;
  readonly closed: boolean;
  fail(reason: string): void;
  pingUploader(): void;
}

const reportIntervalMs = 60_000;
/** One probe serves all connections that share a pool of requests. */
const probes = new WeakMap<Pool, UploadProbe>();

export class ConnectionCalls extends CallGroup implements Uploader {
  /**
   * Bytes received of requests that exceed the stream window. A client may send those one after
   * another, so any of them counts as progress for all.
   */
  uploadedBytes = 0;
  readonly #host: GroupHost;
  #output: Reservation | undefined;
  /** The progress of the socket at the previous check for stalls. */
  #checkedBytes = -1;
  /** Set by its first large request under a memory limit. */
  #probe: UploadProbe | undefined;
  #reportedMs = Number.NEGATIVE_INFINITY;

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

  get othersWait(): boolean {
    const share = this.account?.requests;
    return share?.pool.hasWaitersOutside(share) === true;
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

  override uploadBegins(): void {
    const pool = this.account?.requests.pool;
    if (pool === undefined || this.#host.closed) return;
    if (!probes.has(pool)) probes.set(pool, new UploadProbe(this.#host.options.clock, pool));
    this.#probe = probes.get(pool)!;
    this.#probe.add(this);
  }

  ping(): void {
    this.#host.pingUploader();
  }

  uploaderResponded(): void {
    this.#probe?.acknowledged(this);
  }

  reportRejected(): void {
    const { options, peer } = this.#host;
    const nowMs = options.clock.nowMs();
    if (nowMs - this.#reportedMs < reportIntervalMs) return;
    this.#reportedMs = nowMs;
    options.logger.warn('rejected large requests that stalled while others waited for their memory', { peer });
  }

  override close(): void {
    super.close();
    this.#probe?.delete(this);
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
