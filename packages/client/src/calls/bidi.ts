/**
 * Wraps the transport's bidirectional streams: decodes messages, translates errors, and reports
 * endpoint health to the pool. Closing the client ends every stream, which is how watches and
 * keep-alives learn of it.
 */
import { leaseService, type MethodInfo, Status, type WatchResponse, watchService } from '@quorate/proto';
import { withStack } from '../common/caller-stack.ts';
import { isTimeout, kvCodeOf, publicError, RpcError } from '../common/errors.ts';
import type { BidiStream } from '../transport/channel.ts';
import { lacksQuorum } from './call-retry.ts';
import type { BidiCall } from './caller.ts';
import type { Connection } from './connection.ts';
import type { EndpointPool } from './endpoint-pool.ts';
import type { Flight } from './flights.ts';
import type { Credentials, Identity } from './login.ts';

type Bidi<Request, Response> = MethodInfo<Request, Response, true, true>;

const { leaseKeepAlive } = leaseService.methods;

/** A stream that was just opened. */
export interface OpenedStream {
  readonly pool: EndpointPool;
  readonly identity: Identity;
  readonly connection: Connection;
  readonly credentials: Credentials;
  readonly stream: BidiStream;
  readonly flight: Flight;
}

/** Takes ownership of the stream and its flight. */
export function adoptStream<Request, Response>(
  method: Bidi<Request, Response>,
  opened: OpenedStream,
): BidiCall<Request, Response> {
  const { pool, identity, connection, credentials, stream, flight } = opened;
  const endpoint = connection.dialer.endpoint.text;
  flight.call = stream;
  return {
    endpoint,
    responses: responsesOf(method, opened),
    send: (request) => stream.send(method.request.encode(method.request.create(request))),
    cancel: (failure) => {
      stream.cancel();
      flight.end();
      if (isTimeout(failure)) pool.stalled(connection);
      else if (failure !== undefined) pool.failed(connection, failure);
    },
    refused: (rejection) => {
      const isStale = identity.isStale(credentials, rejection);
      if (isStale) flight.interrupt(tokenExpired(endpoint));
      return isStale;
    },
  };
}

async function* responsesOf<Request, Response>(
  method: Bidi<Request, Response>,
  { pool, identity, connection, credentials, stream, flight }: OpenedStream,
): AsyncGenerator<Response, void, undefined> {
  let isEstablished = false;
  try {
    for await (const bytes of stream.responses) {
      isEstablished = true;
      pool.succeeded(connection);
      const response = method.response.decode(bytes);
      // On a watch stream, a member checks the token only for create requests.
      const isChecked = method.path !== watchService.methods.watch.path || (response as WatchResponse).created;
      try {
        yield response;
      } finally {
        // The token was valid unless the reader found an auth error in the response.
        if (isChecked && flight.reason === undefined) identity.accepted(credentials);
      }
    }
  } catch (failure) {
    if (identity.isStale(credentials, failure)) throw tokenExpired(connection.dialer.endpoint.text);
    // A member ends an established stream only after several election timeouts without a leader.
    if (lacksQuorum(failure)) pool.doubt(connection, isEstablished && kvCodeOf(failure) === 'noLeader');
    // A member that cannot renew leases still serves other calls, so its endpoint gets no backoff.
    // Behind a load balancer, only a new connection can reach another member.
    if (method.path === leaseKeepAlive.path && kvCodeOf(failure) === 'timeout') pool.redial(connection);
    else if (isConnectionLost(failure)) pool.failed(connection, failure);
    throw withStack(publicError(failure));
  } finally {
    flight.end();
  }
  if (pool.isClosed) throw pool.closedError();
  if (flight.reason !== undefined) throw publicError(flight.reason);
}

/** A retryable error: the stream can be reopened immediately with a new token. */
function tokenExpired(endpoint: string): RpcError {
  return new RpcError({ status: Status.UNAVAILABLE, details: 'the auth token has expired', endpoint, sent: true });
}

/** Returns true if a retry may succeed, on another member or later on the same one. */
export function isConnectionLost(failure: unknown): boolean {
  return failure instanceof RpcError && (failure.status === Status.UNAVAILABLE || failure.status === Status.INTERNAL);
}
