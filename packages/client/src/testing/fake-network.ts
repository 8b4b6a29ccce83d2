/** Scripted members for testing the client above its transport. */
import type { Clock } from '@quorate/base';
import { Status, type StatusCode } from '@quorate/proto';
import { deadlineError, RpcError } from '../common/errors.ts';
import { Mailbox } from '../common/mailbox.ts';
import type { Attempt, BidiStream, Channel, OpenChannel } from '../transport/channel.ts';
import type { Endpoint } from '../transport/endpoint.ts';

/**
 * How a member handles calls. A Buffer is a fixed response, and `serves` delegates to
 * {@link FakeNetwork.serveUnary}. A `frozen` member never responds, on old or new connections.
 */
export type Behavior =
  | Buffer
  | 'refused'
  | 'blackhole'
  | 'frozen'
  | 'serves'
  | { readonly status: StatusCode; readonly details: string };

/** A request that reached a member. */
export interface Seen {
  readonly endpoint: string;
  readonly path: string;
  readonly request: Buffer;
  readonly attempt: Attempt;
  readonly atMs: number;
}

/** The member's side of a bidirectional stream. Messages are delivered without delay. */
export interface FakeStream {
  readonly endpoint: string;
  readonly path: string;
  readonly attempt: Attempt;
  /** Number of responses that the client has not read yet. */
  readonly unread: number;
  onRequest: (request: Buffer) => void;
  /** Called when the client cancels the stream. */
  onCancel: () => void;
  send(response: Buffer): void;
  end(): void;
  /** Fails the stream after the responses already sent. */
  fail(status: StatusCode, details: string): void;
}

export class FakeNetwork {
  /** The current behavior of each endpoint. Unlisted endpoints refuse connections. */
  readonly behavior: Map<string, Behavior> = new Map();
  /** Requests that reached a member. */
  readonly seen: Seen[] = [];
  /** Endpoints that were dialed, in order. */
  readonly dialed: string[] = [];
  readonly closed: string[] = [];
  /** Handles unary calls to members in the `serves` state. May throw RpcError. */
  serveUnary: (endpoint: string, path: string, request: Buffer) => Buffer | Promise<Buffer> = () => Buffer.alloc(0);
  /** Selects methods that never get a response, even from a healthy member. */
  dropsRequest: (path: string) => boolean = () => false;
  /** Handles streams to members in the `serves` state. */
  serveStream: (stream: FakeStream) => void = () => {};
  /** Whether new channels carry the methods of exactly-once writes. */
  hasSessions = false;
  /** Streams that neither side has ended. */
  readonly openStreams: Set<FakeStream> = new Set();
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get open(): OpenChannel {
    return (endpoint) => this.#channel(endpoint);
  }

  #channel(endpoint: Endpoint): Channel {
    const behavior = (): Behavior => this.behavior.get(endpoint.text) ?? 'refused';
    const fail = (status: StatusCode, details: string, sent: boolean): RpcError =>
      new RpcError({ status, details, endpoint: endpoint.text, sent });
    let connected = false;
    const unary = async (path: string, request: Buffer, attempt: Attempt): Promise<Buffer> => {
      const now = behavior();
      if (now === 'refused' || now === 'blackhole') {
        connected = false;
        throw fail(Status.UNAVAILABLE, `connect ECONNREFUSED ${endpoint.text}`, false);
      }
      this.seen.push({ endpoint: endpoint.text, path, request, attempt, atMs: this.#clock.nowMs() });
      attempt.signal?.throwIfAborted();
      if (now === 'frozen' || this.dropsRequest(path)) return this.#timeOut(endpoint.text, attempt);
      if (now === 'serves') return this.serveUnary(endpoint.text, path, request);
      if (Buffer.isBuffer(now)) return now;
      throw fail(now.status, now.details, true);
    };
    return {
      carriesAnyPath: this.hasSessions,
      get isConnected(): boolean {
        return connected;
      },
      connect: async (timeoutMs) => {
        this.dialed.push(endpoint.text);
        if (behavior() === 'blackhole' || behavior() === 'frozen') {
          await new Promise<void>((resolve) => {
            this.#clock.after(timeoutMs, resolve);
          });
          throw fail(Status.UNAVAILABLE, `no connection within ${timeoutMs} ms`, false);
        }
        connected = behavior() !== 'refused';
      },
      unary,
      async *serverStream(path, request, attempt) {
        const response = await unary(path, request, attempt);
        for (const byte of response) yield Buffer.from([0x10, byte]);
      },
      bidiStream: (path, attempt) => {
        if (behavior() === 'refused') connected = false;
        return this.#bidiStream(endpoint, { path, attempt, refused: behavior() === 'refused' });
      },
      close: () => {
        this.closed.push(endpoint.text);
      },
    };
  }

  /** Rejects on timeout or abort, and otherwise never settles. */
  #timeOut(endpoint: string, { timeoutMs, signal }: Attempt): Promise<never> {
    return new Promise((_resolve, reject) => {
      signal?.addEventListener('abort', () => reject(signal.reason), { once: true });
      if (timeoutMs !== undefined) this.#clock.after(timeoutMs, () => reject(deadlineError({ endpoint, sent: true })));
    });
  }

  #bidiStream(
    { text: endpoint }: Endpoint,
    { path, attempt, refused }: { path: string; attempt: Attempt; refused: boolean },
  ): BidiStream {
    const over = (): void => {
      this.openStreams.delete(stream);
      attempt.signal?.removeEventListener('abort', abort);
    };
    const cancelled = (): void => {
      if (this.openStreams.has(stream)) stream.onCancel();
      over();
    };
    const responses = new Mailbox<Buffer>({ onLeave: cancelled });
    const abort = (): void => {
      responses.abort(attempt.signal?.reason);
      cancelled();
    };
    const stream: FakeStream = {
      endpoint,
      path,
      attempt,
      get unread(): number {
        return responses.length;
      },
      onRequest: () => {},
      onCancel: () => {},
      send: (response) => responses.push(response),
      end: () => {
        over();
        responses.end();
      },
      fail: (status, details) => {
        over();
        responses.fail(new RpcError({ status, details, endpoint, sent: true }));
      },
    };
    if (refused) stream.fail(Status.UNAVAILABLE, `connect ECONNREFUSED ${endpoint}`);
    else {
      this.openStreams.add(stream);
      if (attempt.signal?.aborted === true) abort();
      attempt.signal?.addEventListener('abort', abort, { once: true });
      if (this.openStreams.has(stream)) this.serveStream(stream);
    }
    return {
      responses,
      send: (request) => {
        if (this.openStreams.has(stream)) stream.onRequest(request);
      },
      end: () => {},
      cancel: () => {
        responses.drop();
        cancelled();
      },
    };
  }
}
