/**
 * Wraps the transport's bidirectional streams: decodes messages, translates errors, and reports
 * endpoint health to the pool. Closing the client ends every stream, which is how watches and
 * keep-alives learn of it.
 */
import { type MethodInfo, Status, type WatchResponse, watchService } from '@quorate/proto';
import { withStack } from '../common/caller-stack.ts';
import { isTimeout, publicError, RpcError } from '../common/errors.ts';
import type { BidiStream } from '../transport/channel.ts';
import type { BidiCall } from './caller.ts';
import type { EndpointPool } from './endpoint-pool.ts';
import type { Flight } from './flights.ts';
import type { Credentials, Identity } from './login.ts';
import type { Slot } from './slot.ts';

type Bidi<Request, Response> = MethodInfo<Request, Response, true, true>;

/** An open stream, its endpoint, and the reason if it was interrupted. */
interface Opened {
  readonly slot: Slot;
  readonly credentials: Credentials;
  readonly stream: BidiStream;
  readonly flight: Flight | undefined;
  readonly end: (reason: unknown) => void;
  brokenBy: unknown;
}

/** The bidirectional streams of one client. */
export class BidiStreams {
  readonly #pool: EndpointPool;
  readonly #identity: Identity;
  readonly #open = new Set<BidiStream>();

  constructor(pool: EndpointPool, identity: Identity) {
    this.#pool = pool;
    this.#identity = identity;
  }

  /** Takes ownership of a stream that was just opened on `slot`. */
  adopt<Request, Response>(
    method: Bidi<Request, Response>,
    { slot, credentials, stream, flight }: Omit<Opened, 'end' | 'brokenBy'>,
  ): BidiCall<Request, Response> {
    const opened: Opened = {
      slot,
      credentials,
      stream,
      flight,
      brokenBy: undefined,
      end: (reason) => interrupt(opened, reason),
    };
    if (flight !== undefined) flight.call = { cancel: () => opened.end(flight.reason) };
    this.#open.add(stream);
    slot.streams.add(opened.end);
    return {
      endpoint: slot.endpoint.text,
      responses: this.#responses(method, opened),
      send: (request) => stream.send(method.request.encode(method.request.create(request))),
      cancel: (failure) => {
        this.#forget(opened);
        stream.cancel();
        if (isTimeout(failure)) this.#pool.unresponsive(slot);
        else if (failure !== undefined) this.#pool.failed(slot, failure);
      },
      refused: (rejection) => {
        const isStale = this.#identity.isStale(credentials, rejection);
        if (isStale) opened.end(tokenExpired(slot.endpoint.text));
        return isStale;
      },
    };
  }

  /** Cancels all streams. Their readers get the error of the closed pool. */
  close(): void {
    for (const stream of [...this.#open]) stream.cancel();
  }

  async *#responses<Request, Response>(
    method: Bidi<Request, Response>,
    opened: Opened,
  ): AsyncGenerator<Response, void, undefined> {
    const { slot, credentials, stream } = opened;
    try {
      for await (const bytes of stream.responses) {
        this.#pool.succeeded(slot);
        const response = method.response.decode(bytes);
        // On a watch stream, a member checks the token only for create requests.
        const isChecked = method.path !== watchService.methods.watch.path || (response as WatchResponse).created;
        try {
          yield response;
        } finally {
          // The token was valid unless the reader found an auth error in the response.
          if (isChecked && opened.brokenBy === undefined) this.#identity.accepted(credentials);
        }
      }
    } catch (failure) {
      if (this.#identity.isStale(credentials, failure)) throw tokenExpired(slot.endpoint.text);
      if (isConnectionLost(failure)) this.#pool.failed(slot, failure);
      throw withStack(publicError(failure));
    } finally {
      this.#forget(opened);
    }
    if (this.#pool.isClosed) throw this.#pool.closedError();
    if (opened.brokenBy !== undefined) throw publicError(opened.brokenBy);
  }

  #forget({ slot, stream, flight, end }: Opened): void {
    flight?.end();
    this.#open.delete(stream);
    slot.streams.delete(end);
  }
}

/** Interrupts a stream so that its owner can resume on another endpoint. */
function interrupt(opened: Opened, reason: unknown): void {
  opened.brokenBy = reason;
  opened.stream.cancel();
}

/** A retryable error: the stream can be reopened immediately with a new token. */
function tokenExpired(endpoint: string): RpcError {
  return new RpcError({ status: Status.UNAVAILABLE, details: 'the auth token has expired', endpoint, sent: true });
}

/** Returns true if a retry may succeed, on another member or later on the same one. */
export function isConnectionLost(failure: unknown): boolean {
  return failure instanceof RpcError && (failure.status === Status.UNAVAILABLE || failure.status === Status.INTERNAL);
}
