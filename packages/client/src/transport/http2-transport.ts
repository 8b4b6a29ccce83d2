/** Configures channels of the built-in HTTP/2 transport, including TLS and error messages. */
import { silentLogger } from '@quorate/base';
import { backgroundClock } from '@quorate/base/node';
import {
  type Connector,
  connectH2,
  h2ClientContexts,
  h2ConnectOptions,
  h2Limits,
  readTlsFile,
  type SecureOptions,
} from '@quorate/rpc/client';
import { systemClock, systemEnvironment } from '../common/system.ts';
import { arrangeAddresses } from './address-order.ts';
import { closedImmediately, connectionFailure } from './connection-failure.ts';
import { type Endpoint, grpcTarget } from './endpoint.ts';
import { Http2Channel } from './http2-channel.ts';
import { proxyOf } from './proxy.ts';
import { isSecure, type TlsOptions, type TransportSettings } from './transport-options.ts';

/** A connection attempt fails after this long. Calls time out earlier. */
const connectTimeoutMs = 20_000;

/** Creates a channel. Throws if the certificates or the proxy's URL are invalid. */
export function http2Channel(
  endpoint: Endpoint,
  settings: TransportSettings,
  connector?: Connector,
  seeksMember = false,
): Http2Channel {
  const { keepaliveTimeMs, keepaliveTimeoutMs, responseBytesMax } = settings;
  const tls = isSecure(endpoint, settings) ? secureOptions(settings.tls) : undefined;
  const options = {
    host: endpoint.host,
    port: endpoint.port,
    tls,
    connector,
    proxy: proxyOf(endpoint, systemEnvironment),
    clock: backgroundClock,
    logger: silentLogger,
    receiveBytesMax: responseBytesMax,
    connectTimeoutMs,
    sleepsWhenIdle: true,
  };
  // A client does not limit the memory of responses that it has requested.
  const limits = { ...h2Limits, heldBytesMax: Number.POSITIVE_INFINITY };
  let dials = 0;
  return new Http2Channel(endpoint, {
    clock: systemClock,
    keepalive: { intervalMs: keepaliveTimeMs, timeoutMs: keepaliveTimeoutMs },
    connect: (events, wasReady) => {
      const rotates = dials++ === 0 ? seeksMember : !wasReady;
      return connectH2(
        { ...options, ...events, arrangeAddresses: (found) => arrangeAddresses(endpoint, found, !rotates) },
        limits,
      );
    },
    keepsOverdue: endpoint.port !== 0,
    explain: (reason, error) => explain(endpoint, tls !== undefined, reason, error),
  });
}

/** Honors the environment variables with which other gRPC clients set their default CAs and their ciphers. */
function secureOptions({ ca, cert, key, skipVerify = false, serverName }: TlsOptions = {}): SecureOptions {
  const { GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: rootsPath, GRPC_SSL_CIPHER_SUITES: ciphers } = systemEnvironment;
  const trusted = ca ?? (rootsPath ? readTlsFile(rootsPath) : undefined);
  const currentContext = h2ClientContexts({ ca: trusted, cert, key, ...(ciphers ? { ciphers } : {}) });
  const terms = { verifies: !skipVerify, serverName };
  return { connectOptions: (host) => h2ConnectOptions(host, { ...terms, secureContext: currentContext() }) };
}

function explain(endpoint: Endpoint, secure: boolean, reason: string, error: Error | undefined): string {
  if (error === undefined) {
    if (secure || !/TLS|closed the connection/.test(reason)) return `Failed to connect: ${reason}`;
    return closedImmediately;
  }
  if ((error as NodeJS.ErrnoException).syscall === 'getaddrinfo') {
    return `Name resolution failed for target ${grpcTarget(endpoint)}`;
  }
  // A host name with several addresses yields one error per address.
  const { message } = error instanceof AggregateError ? (error.errors.at(-1) as Error) : error;
  return connectionFailure(message);
}
