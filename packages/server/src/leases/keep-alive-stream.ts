/**
 * Serves one LeaseKeepAlive stream. Clients multiplex all their leases on a stream, so renewals run
 * concurrently, and responses are sent in request order. Backpressure pauses a client that sends
 * faster than it is served or does not read its responses.
 */
import type { LeaseId } from '@quorate/base';
import { KvError, type LeaseKeepAliveRequest, type LeaseKeepAliveResponse, type ResponseHeader } from '@quorate/proto';
import type { ClientStream, ServerStream } from '@quorate/rpc';
import type { RenewalRequest } from './renewals.ts';

export interface KeepAliveStreamOptions {
  readonly requests: ClientStream<LeaseKeepAliveRequest>;
  readonly stream: ServerStream<LeaseKeepAliveResponse>;
  /** Returns the response header for a request that arrives now. */
  readonly header: () => ResponseHeader;
  /** Fast path: renews immediately on the leader. Throws KvError if the caller lacks permission. */
  readonly renew: (request: RenewalRequest) => void;
  /**
   * Slow path: waits for the leader or forwards to it. Resolves with the TTL in seconds, or 0 if
   * the lease does not exist. Rejects with KvError.
   */
  readonly renewSlowPath: (id: LeaseId) => Promise<number>;
}

/** Maximum number of renewals in flight per stream. */
const renewalsMax = 1_000;

/** A renewal in the response queue. It is its own callback, since thousands may be in flight. */
class Slot implements RenewalRequest {
  readonly id: LeaseId;
  readonly header: ResponseHeader;
  /** The renewed TTL. Undefined while the renewal is pending. */
  ttl: number | undefined = undefined;
  /** The error, if the renewal failed. */
  error: unknown = undefined;
  readonly #stream: KeepAliveStream;

  constructor(id: LeaseId, header: ResponseHeader, stream: KeepAliveStream) {
    this.id = id;
    this.header = header;
    this.#stream = stream;
  }

  renewed(ttl: number): void {
    this.ttl = ttl;
    this.#stream.flush();
  }

  failed(error: unknown): void {
    this.error = error;
    this.#stream.flush();
  }

  undecided(): void {
    this.#stream.renewSlowPath(this);
  }
}

export class KeepAliveStream {
  readonly #options: KeepAliveStreamOptions;
  readonly #slots: Slot[] = [];
  #isPaused = false;
  #isFull = false;
  #hasEnded = false;
  #isDone = false;

  constructor(options: KeepAliveStreamOptions) {
    this.#options = options;
  }

  /** Attaches the stream listeners. Must be called synchronously from the RPC handler. */
  start(): void {
    const { requests, stream } = this.#options;
    requests.onMessage((request) => this.#take(request));
    requests.onEnd(() => {
      this.#hasEnded = true;
      this.flush();
    });
    stream.onDrain(() => {
      this.#isFull = false;
      this.#balance();
    });
  }

  /** Sends completed responses in order. An error fails the stream after all earlier responses. */
  flush(): void {
    if (this.#isDone) return;
    const { stream } = this.#options;
    while (this.#slots[0]?.ttl !== undefined) {
      const { header, id, ttl } = this.#slots.shift()!;
      if (!stream.send({ header, id, ttl: ttl! })) this.#isFull = true;
    }
    const error = this.#slots[0]?.error;
    if (error !== undefined) {
      this.fail(error);
      return;
    }
    if (this.#hasEnded && this.#slots.length === 0) {
      this.#isDone = true;
      stream.end();
      return;
    }
    this.#balance();
  }

  fail(error: unknown): void {
    if (this.#isDone) return;
    this.#isDone = true;
    this.#options.stream.fail(error);
  }

  renewSlowPath(slot: Slot): void {
    if (this.#isDone) return;
    this.#options.renewSlowPath(slot.id).then(
      (ttl) => slot.renewed(ttl),
      // A short lease must not wait for an earlier renewal to time out too, because its client moves only after an error.
      (error: unknown) =>
        error instanceof KvError && error.code === 'timeout' ? this.fail(error) : slot.failed(error),
    );
  }

  #take({ id }: LeaseKeepAliveRequest): void {
    if (this.#isDone) return;
    let slot: Slot | undefined;
    try {
      slot = new Slot(id, this.#options.header(), this);
      this.#slots.push(slot);
      this.#balance();
      this.#options.renew(slot);
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      // `header` throws while a snapshot is being installed, before the slot exists.
      if (slot === undefined) this.fail(error);
      else slot.failed(error);
    }
  }

  #balance(): void {
    const shouldPause = this.#isFull || this.#slots.length >= renewalsMax;
    if (shouldPause === this.#isPaused || this.#isDone) return;
    this.#isPaused = shouldPause;
    if (shouldPause) this.#options.requests.pause();
    else this.#options.requests.resume();
  }
}
