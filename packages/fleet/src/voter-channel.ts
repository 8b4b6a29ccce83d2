/**
 * Carries the calls of a replica without a seat to the peer port of a voter. It starts at a random
 * voter, and moves to the next when that one is unavailable, no longer serves or has a full disk.
 */
import { type Clock, formatId, type Random } from '@quorate/base';
import { RpcError } from '@quorate/client';
import type { Attempt, BidiStream, Channel } from '@quorate/client/internal';
import { isDiskFullText, orderedWritePaths, Status } from '@quorate/proto';
import { failingChannel } from './movable-channel.ts';
import { clusterIdHeader, epochHeader, isSameTarget, type OpenPeerChannel, type PeerTarget } from './peer-target.ts';

/** Time to wait for one voter's connection before trying the next. */
const connectTimeoutMs = 1_000;
/** Bounds the rate of new connections if the disks of all voters are full. */
const fullDiskMoveMs = 1_000;

interface Connection {
  readonly target: PeerTarget;
  readonly channel: Channel;
  /** Aborts each call in flight. */
  readonly calls: Set<AbortController>;
}

/** A call in flight. */
interface TrackedCall {
  readonly channel: Channel;
  readonly attempt: Attempt;
  /** Must be called when the call has ended, with its error if it failed. */
  readonly ended: (error?: unknown) => void;
}

export class VoterChannel implements Channel {
  readonly #open: OpenPeerChannel;
  readonly #clock: Pick<Clock, 'nowMs'>;
  /** Connections that are current or still have calls in flight. */
  readonly #connections = new Set<Connection>();
  #targets: readonly PeerTarget[] = [];
  #metadata: Attempt['metadata'] = {};
  #recordedEpoch = 0;
  #current: Connection | undefined;
  #cursor: number;
  #writesInFlight = 0;
  #leftFullDiskMs = Number.NEGATIVE_INFINITY;

  constructor(open: OpenPeerChannel, random: Random, clock: Pick<Clock, 'nowMs'>) {
    this.#open = open;
    this.#clock = clock;
    this.#cursor = random.below(1 << 20);
  }

  /** Sets the voters to use. Calls to any other fail with UNAVAILABLE, so that they are retried. */
  update(clusterId: bigint, targets: readonly PeerTarget[]): void {
    this.#metadata = { ...this.#metadata, [clusterIdHeader]: formatId(clusterId) };
    this.#targets = targets;
    this.#disconnectExcept(targets);
  }

  /** Call once the replica's directory has recorded `epoch`. Voters of a later epoch reject its calls until then. */
  recorded(epoch: number): void {
    if (epoch <= this.#recordedEpoch) return;
    this.#recordedEpoch = epoch;
    this.#metadata = { ...this.#metadata, [epochHeader]: String(epoch) };
  }

  /** Fails the calls in flight with UNAVAILABLE, so that they are retried. */
  reconnect(): void {
    this.#disconnectExcept([]);
  }

  #disconnectExcept(targets: readonly PeerTarget[]): void {
    for (const connection of this.#connections) {
      if (targets.some((target) => isSameTarget(target, connection.target))) continue;
      this.#moveOn(connection);
      const error = unavailable('the voter no longer serves calls', connection.target.url, true);
      for (const call of [...connection.calls]) call.abort(error);
    }
  }

  get isConnected(): boolean {
    return this.#current?.channel.isConnected === true;
  }

  /** Tries each voter once. */
  async connect(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    for (let left = this.#targets.length; left > 0 && !this.isConnected; left--) {
      const connection = this.#connection();
      if (connection === undefined) return;
      await connection.channel
        .connect(Math.min(timeoutMs, connectTimeoutMs), signal)
        .catch(() => signal?.throwIfAborted());
      if (!connection.channel.isConnected) this.#moveOn(connection);
    }
  }

  async unary(path: string, request: Buffer, given: Attempt): Promise<Buffer> {
    const { channel, attempt, ended } = this.#begin(given);
    const writeCount = orderedWritePaths.has(path) ? 1 : 0;
    this.#writesInFlight += writeCount;
    try {
      const response = await channel.unary(path, request, attempt).finally(() => {
        this.#writesInFlight -= writeCount;
      });
      ended();
      return response;
    } catch (error) {
      ended(error);
      if (error instanceof RpcError && isDiskFullText(error.details)) this.#leaveFullDisk(channel);
      throw error;
    }
  }

  /** Moves only without writes in flight, which later ones could overtake through another voter. */
  #leaveFullDisk(channel: Channel): void {
    const nowMs = this.#clock.nowMs();
    if (this.#current?.channel !== channel || this.#writesInFlight > 0) return;
    if (nowMs - this.#leftFullDiskMs < fullDiskMoveMs) return;
    this.#leftFullDiskMs = nowMs;
    this.#moveOn(this.#current);
  }

  async *serverStream(path: string, request: Buffer, given: Attempt): AsyncGenerator<Buffer, void, undefined> {
    const { channel, attempt, ended } = this.#begin(given);
    yield* untilEnded(channel.serverStream(path, request, attempt), ended);
  }

  bidiStream(path: string, given: Attempt): BidiStream {
    const { channel, attempt, ended } = this.#begin(given);
    const stream = channel.bidiStream(path, attempt);
    return {
      responses: untilEnded(stream.responses, ended),
      send: (request) => stream.send(request),
      end: () => stream.end(),
      cancel: () => {
        stream.cancel();
        ended();
      },
    };
  }

  /** Fails the calls in flight with UNAVAILABLE. */
  close(): void {
    this.update(0n, []);
  }

  #connection(): Connection | undefined {
    const target = this.#targets[this.#cursor % this.#targets.length];
    if (this.#current !== undefined || target === undefined) return this.#current;
    this.#current = { target, channel: this.#open(target), calls: new Set() };
    this.#connections.add(this.#current);
    return this.#current;
  }

  /** Sends no further calls through `connection`. */
  #moveOn(connection: Connection): void {
    if (this.#current !== connection) return;
    this.#current = undefined;
    this.#cursor++;
    connection.channel.close();
    if (connection.calls.size === 0) this.#connections.delete(connection);
  }

  #begin(given: Attempt): TrackedCall {
    const connection = this.#current;
    if (connection === undefined) return { channel: noVoter, attempt: given, ended: () => {} };
    const { signal, timeoutMs, metadata } = given;
    const call = new AbortController();
    const abort = (): void => call.abort(signal?.reason);
    if (signal?.aborted === true) abort();
    signal?.addEventListener('abort', abort);
    connection.calls.add(call);
    const ended = (error?: unknown): void => {
      signal?.removeEventListener('abort', abort);
      connection.calls.delete(call);
      if (isVoterUnusable(error)) this.#moveOn(connection);
      if (connection !== this.#current && connection.calls.size === 0) this.#connections.delete(connection);
    };
    const attempt = { timeoutMs, signal: call.signal, metadata: { ...metadata, ...this.#metadata } };
    return { channel: connection.channel, attempt, ended };
  }
}

async function* untilEnded(
  responses: AsyncIterable<Buffer>,
  ended: TrackedCall['ended'],
): AsyncIterableIterator<Buffer, undefined> {
  try {
    yield* responses;
    return undefined;
  } catch (error) {
    ended(error);
    throw error;
  } finally {
    ended();
  }
}

function isVoterUnusable(error: unknown): boolean {
  return error instanceof RpcError && error.status === Status.UNAVAILABLE;
}

export function unavailable(details: string, endpoint: string, sent: boolean): RpcError {
  return new RpcError({ status: Status.UNAVAILABLE, details, endpoint, sent });
}

const noVoter = failingChannel(() => unavailable('no voter is reachable', '', false));
