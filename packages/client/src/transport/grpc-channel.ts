/**
 * The @grpc/grpc-js transport, which carries encoded messages over HTTP/2. It converts grpc-js
 * errors to RpcError and determines whether a failed request was provably never sent.
 *
 * grpc-js takes 40 ms to load, so it is imported on the first connection.
 */

import { isIP } from 'node:net';
import { checkServerIdentity, createSecureContext } from 'node:tls';
import type * as GrpcJs from '@grpc/grpc-js';
import type { ChannelOptions, Client, CallOptions as GrpcCallOptions, Metadata, ServiceError } from '@grpc/grpc-js';
import { Status, type StatusCode } from '@quorate/proto';
import { clientTrust, type ProxyAddress, perTrustPeriod } from '@quorate/rpc/client';
import { parseOptions } from '../common/check-options.ts';
import { deadlineError, dialTimeout, endedByMember, RpcError } from '../common/errors.ts';
import { systemEnvironment } from '../common/system.ts';
import type { Attempt, BidiStream, Channel, OpenChannel } from './channel.ts';
import { closedImmediately, connectionFailure } from './connection-failure.ts';
import { type Endpoint, grpcTarget } from './endpoint.ts';
import { LazyChannel } from './lazy-channel.ts';
import { proxyOf } from './proxy.ts';
import { ReadAhead } from './read-ahead.ts';
import { type GrpcOptions, isSecure, settingsOf, type TransportSettings, transportNames } from './transport-options.ts';

/**
 * Maximum unary calls per connection. Node.js 24 closes a connection with more than 5,000 pending
 * frames, and calls above the server's concurrent stream limit count toward that.
 */
const callsMax = 4_000;

interface Connection {
  readonly client: Client;
  callCount: number;
}

/** Returns a transport based on @grpc/grpc-js, for the client's `transport` option. */
export function grpcTransport(options: GrpcOptions = {}): OpenChannel {
  const settings = settingsOf(parseOptions('grpcTransport', options, transportNames));
  return (endpoint, seeksMember) => new LazyChannel(() => grpcChannel(endpoint, settings, seeksMember));
}

/**
 * Loads grpc-js and creates a channel. Rejects with TypeError for an invalid proxy, and with Error
 * for invalid certificates.
 */
export async function grpcChannel(
  endpoint: Endpoint,
  settings: TransportSettings,
  seeksMember = false,
): Promise<Channel> {
  const grpc = await import('@grpc/grpc-js');
  return new GrpcChannel(grpc, endpoint, settings, credentialsFor(grpc, endpoint, settings), seeksMember);
}

class GrpcChannel implements Channel {
  readonly #grpc: typeof GrpcJs;
  readonly #endpoint: Endpoint;
  readonly #currentCredentials: () => GrpcJs.ChannelCredentials;
  readonly #open: (credentials: GrpcJs.ChannelCredentials) => GrpcConnections;
  readonly #proxy: ProxyAddress | undefined;
  readonly #isSecure: boolean;
  /** The credentials of `#connections`, which grpc-js cannot change. */
  #credentials: GrpcJs.ChannelCredentials;
  #connections: GrpcConnections;
  #isClosed = false;

  constructor(
    grpc: typeof GrpcJs,
    endpoint: Endpoint,
    settings: TransportSettings,
    currentCredentials: () => GrpcJs.ChannelCredentials,
    seeksMember: boolean,
  ) {
    this.#grpc = grpc;
    this.#endpoint = endpoint;
    const proxy = proxyOf(endpoint, systemEnvironment);
    this.#proxy = proxy;
    this.#isSecure = isSecure(endpoint, settings);
    const options = {
      ...channelOptions(endpoint, settings),
      ...(seeksMember ? shuffledAddresses : {}),
      ...(proxy === undefined ? {} : throughProxy(proxy, endpoint)),
    };
    this.#open = (credentials) =>
      new GrpcConnections(() => new grpc.Client(grpcTarget(proxy ?? endpoint), credentials, options));
    this.#currentCredentials = currentCredentials;
    this.#credentials = currentCredentials();
    this.#connections = this.#open(this.#credentials);
  }

  /** The connection used for everything except unary calls. */
  get #client(): Client {
    return this.#connections.first;
  }

  get isConnected(): boolean {
    return this.#client.getChannel().getConnectivityState(false) === this.#grpc.connectivityState.READY;
  }

  connect(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    this.#renewCredentials();
    const { connectivityState } = this.#grpc;
    const deadline = Date.now() + timeoutMs;
    return new Promise((resolve, reject) => {
      const abort = (): void => reject(signal?.reason);
      const poll = (error?: Error): void => {
        if (signal?.aborted === true) return;
        const channel = this.#client.getChannel();
        // A closed channel would still connect if asked to.
        const state = error === undefined ? channel.getConnectivityState(!this.#isClosed) : undefined;
        if (state === connectivityState.CONNECTING || state === connectivityState.IDLE) {
          channel.watchConnectivityState(state, deadline, poll);
          return;
        }
        signal?.removeEventListener('abort', abort);
        if (state === undefined) reject(dialTimeout(this.#endpoint.text, timeoutMs));
        else resolve();
      };
      signal?.addEventListener('abort', abort, { once: true });
      poll();
    });
  }

  unary(path: string, request: Buffer, attempt: Attempt): Promise<Buffer> {
    const { signal } = attempt;
    return new Promise((resolve, reject) => {
      const metadata = this.#metadataOf(attempt);
      const call = this.#connections.begin((client, onEnd) => {
        const done = (error: ServiceError | null, response?: Buffer): void => {
          onEnd();
          signal?.removeEventListener('abort', abort);
          if (error === null) resolve(response!);
          else reject(this.#failure(error, attempt));
        };
        return client.makeUnaryRequest(path, asIs, asIs, request, metadata, callOptions(attempt), done);
      });
      if (attempt.flight !== undefined) attempt.flight.call = call;
      const abort = (): void => call.cancel();
      onAbort(signal, abort);
    });
  }

  async *serverStream(path: string, request: Buffer, attempt: Attempt): AsyncGenerator<Buffer, void, undefined> {
    const { signal } = attempt;
    const metadata = this.#metadataOf(attempt);
    const call = this.#client.makeServerStreamRequest(path, asIs, asIs, request, metadata, callOptions(attempt));
    if (attempt.flight !== undefined) attempt.flight.call = call;
    const abort = (): void => call.cancel();
    onAbort(signal, abort);
    try {
      for await (const message of call) yield message as Buffer;
    } catch (error) {
      throw this.#failure(error as ServiceError, attempt);
    } finally {
      signal?.removeEventListener('abort', abort);
      call.cancel();
    }
  }

  bidiStream(path: string, attempt: Attempt): BidiStream {
    const { signal } = attempt;
    const call = this.#client.makeBidiStreamRequest(path, asIs, asIs, this.#metadataOf(attempt), callOptions(attempt));
    const cancel = (): void => call.cancel();
    const over = (): void => signal?.removeEventListener('abort', cancel);
    const ahead = new ReadAhead(() => call);
    const { responses } = ahead;
    call.on('data', (message: Buffer) => ahead.push(message));
    call.on('end', () => {
      over();
      responses.end();
    });
    call.on('error', (error: ServiceError) => {
      over();
      responses.fail(this.#failure(error, attempt));
    });
    onAbort(signal, cancel);
    return {
      responses,
      send: (request) => {
        if (!responses.hasEnded) call.write(request);
      },
      end: () => call.end(),
      cancel: () => {
        responses.drop();
        cancel();
      },
    };
  }

  close(): void {
    this.#isClosed = true;
    this.#connections.close();
  }

  /** Replaces broken connections if a trust anchor has expired or become valid. */
  #renewCredentials(): void {
    const credentials = this.#currentCredentials();
    if (credentials === this.#credentials || this.#isClosed || this.isConnected) return;
    const previous = this.#connections;
    this.#credentials = credentials;
    this.#connections = this.#open(credentials);
    previous.close();
  }

  #failure(error: ServiceError, attempt: Attempt): unknown {
    if (attempt.signal?.aborted === true) return attempt.signal.reason;
    const endpoint = this.#endpoint.text;
    const status = (error.code ?? Status.UNKNOWN) as StatusCode;
    const sent = !neverSent(error);
    if (status === Status.DEADLINE_EXCEEDED) return deadlineError({ endpoint, sent, cause: error });
    // The client did not cancel the call, so the member did.
    if (status === Status.CANCELLED && error.details === 'Call cancelled') return endedByMember(endpoint, error);
    const details = sent ? error.details : this.#reasonOf(error.details);
    return new RpcError({ status, details, endpoint, sent }, { cause: error });
  }

  #reasonOf(details: string): string {
    const reason = connectionFailure(lastErrorOf(details));
    // grpc-js reports this when the connection closes before the first HTTP/2 frame.
    if (!this.#isSecure && reason.startsWith('Failed to connect')) return closedImmediately;
    // grpc-js does not expose the proxy's response.
    if (reason !== 'undefined' || this.#proxy === undefined) return reason;
    return `no connection through the proxy ${this.#proxy.host}:${this.#proxy.port}`;
  }

  #metadataOf(attempt: Attempt): Metadata {
    const metadata = new this.#grpc.Metadata();
    for (const name in attempt.metadata) metadata.set(name, attempt.metadata[name]!);
    return metadata;
  }
}

/**
 * The grpc-js connections to one endpoint. Extra connections are opened while more unary calls are
 * in flight than one can carry. Queuing them instead could deadlock, because a call such as a lock
 * request may depend on a later call.
 */
class GrpcConnections {
  /** The permanent connection, which stays open until `close`. */
  readonly first: Client;
  readonly #open: () => Client;
  readonly #connections: Connection[];

  constructor(open: () => Client) {
    this.#open = open;
    this.first = open();
    this.#connections = [{ client: this.first, callCount: 0 }];
  }

  /** Starts a unary call, which must call `onEnd` exactly once when it completes. */
  begin<T>(call: (client: Client, onEnd: () => void) => T): T {
    const connection = this.#connections.find(({ callCount }) => callCount < callsMax) ?? this.#add();
    connection.callCount++;
    return call(connection.client, () => this.#ended(connection));
  }

  close(): void {
    for (const { client } of this.#connections) client.close();
  }

  #add(): Connection {
    const connection = { client: this.#open(), callCount: 0 };
    this.#connections.push(connection);
    return connection;
  }

  #ended(connection: Connection): void {
    connection.callCount--;
    if (connection.callCount > 0 || connection.client === this.first) return;
    this.#connections.splice(this.#connections.indexOf(connection), 1);
    connection.client.close();
  }
}

/** Calls `cancel` on abort, or immediately if the signal is already aborted. */
function onAbort(signal: AbortSignal | undefined, cancel: () => void): void {
  if (signal?.aborted === true) cancel();
  else signal?.addEventListener('abort', cancel, { once: true });
}

function asIs(bytes: Buffer): Buffer {
  return bytes;
}

/**
 * grpc-js uses these messages only for calls that fail before it has a connection, and for refused
 * streams, which the server guarantees it did not process (RFC 9113, section 8.7).
 */
function neverSent({ code, details }: ServiceError): boolean {
  return (
    code === Status.UNAVAILABLE &&
    /^(?:No connection established|Name resolution failed|Stream refused by server)/.test(details)
  );
}

/**
 * Extracts X from the grpc-js message "No connection established. Last error: Error: X. Resolution
 * note: ".
 */
function lastErrorOf(details: string): string {
  return /Last error: (?:Error: )?(.*?)\. Resolution note:/s.exec(details)?.[1] ?? details;
}

function callOptions({ timeoutMs }: Attempt): GrpcCallOptions {
  return timeoutMs === undefined ? {} : { deadline: Date.now() + timeoutMs };
}

/**
 * The TLS server name for an endpoint that is an IP address. grpc-js always sends a name, which
 * must not be an address (RFC 6066, section 3). No real host has this one (RFC 6761).
 */
const placeholderServerName = 'ip-address.invalid';

const shuffledAddresses: ChannelOptions = {
  'grpc.service_config': JSON.stringify({ loadBalancingConfig: [{ pick_first: { shuffleAddressList: true } }] }),
};

function channelOptions(endpoint: Endpoint, settings: TransportSettings): ChannelOptions {
  const { tls, keepaliveTimeMs, keepaliveTimeoutMs, responseBytesMax } = settings;
  const serverName = tls?.serverName ?? (isIP(endpoint.host) === 0 ? undefined : placeholderServerName);
  return {
    ...(serverName === undefined ? {} : { 'grpc.ssl_target_name_override': serverName }),
    'grpc.keepalive_time_ms': keepaliveTimeMs,
    'grpc.keepalive_timeout_ms': keepaliveTimeoutMs,
    'grpc.max_receive_message_length': responseBytesMax,
    // The client checks request sizes itself, before anything is sent.
    'grpc.max_send_message_length': -1,
    // A restarting member is back within seconds. The default backoff of up to two minutes would
    // exceed most timeouts.
    'grpc.initial_reconnect_backoff_ms': 100,
    'grpc.max_reconnect_backoff_ms': 2_000,
    // Clients in one process must not share connections, because each has its own lifetime and
    // keepalive settings.
    'grpc.use_local_subchannel_pool': 1,
    'grpc.service_config_disable_resolution': 1,
    'grpc.enable_channelz': 0,
    // grpc-js reads different proxy environment variables than etcd's clients do.
    'grpc.enable_http_proxy': 0,
  };
}

/** Returns the options that make grpc-js tunnel to the endpoint through an HTTP proxy. */
function throughProxy({ credentials }: ProxyAddress, endpoint: Endpoint): ChannelOptions {
  const target = grpcTarget(endpoint);
  return {
    'grpc.http_connect_target': target,
    'grpc.default_authority': target.replace(/^dns:/, ''),
    ...(credentials === undefined ? {} : { 'grpc.http_connect_creds': credentials }),
  };
}

function bytesOf(pem: string | Buffer | undefined): Buffer | null {
  return pem === undefined ? null : Buffer.from(pem);
}

/** Returns a getter for the credentials, which change with the validity of the trust anchors. */
function credentialsFor(
  { credentials }: typeof GrpcJs,
  endpoint: Endpoint,
  settings: TransportSettings,
): () => GrpcJs.ChannelCredentials {
  if (!isSecure(endpoint, settings)) {
    const insecure = credentials.createInsecure();
    return () => insecure;
  }
  const { ca, cert, key, skipVerify } = settings.tls ?? {};
  const isVerified = skipVerify !== true;
  const verification: GrpcJs.VerifyOptions = {
    rejectUnauthorized: isVerified,
    checkServerIdentity: (name, certificate) =>
      isVerified ? checkServerIdentity(name === placeholderServerName ? endpoint.host : name, certificate) : undefined,
  };
  return perTrustPeriod({ ca }, (wallMs) => {
    const trust = clientTrust({ ca, cert }, wallMs);
    // Older versions of grpc-js cannot combine a secure context with verification options.
    if (trust === undefined || (credentials.createFromSecureContext?.length ?? 0) < 2) {
      return credentials.createSsl(trust?.ca ?? bytesOf(ca), bytesOf(key), bytesOf(cert), verification);
    }
    const ciphers = systemEnvironment['GRPC_SSL_CIPHER_SUITES'];
    return credentials.createFromSecureContext(createSecureContext({ cert, key, ciphers, ...trust }), verification);
  });
}
