/**
 * Selects a client's transport: the built-in HTTP/2 implementation, or grpc-js for features that it
 * lacks, such as proxies.
 */

import type { Connector } from '@quorate/rpc/client';
import { systemEnvironment } from '../common/system.ts';
import type { Channel, OpenChannel } from './channel.ts';
import type { Endpoint } from './endpoint.ts';
import { grpcChannel } from './grpc-channel.ts';
import { http2Channel } from './http2-transport.ts';
import { LazyChannel } from './lazy-channel.ts';
import { proxyOf } from './proxy.ts';
import { type GrpcOptions, isSecure, settingsOf, type TransportSettings } from './transport-options.ts';

/** The socket of a shared data directory. */
export interface OwnerSocket {
  readonly address: string;
  /** Replaces a plain connection to `address`. */
  readonly connector: Connector | undefined;
}

/** Returns the default transport, which also knows how to dial `owner`. Throws TypeError for invalid certificates. */
export function defaultTransport(options: GrpcOptions, owner?: OwnerSocket): OpenChannel {
  const settings = settingsOf(options);
  return (endpoint, seeksMember) =>
    new LazyChannel(async () => {
      if (needsGrpcJs(endpoint, settings)) return grpcChannel(endpoint, settings, seeksMember);
      return http2Channel(
        endpoint,
        settings,
        endpoint.host === owner?.address ? owner.connector : undefined,
        seeksMember,
      );
    });
}

/**
 * Returns a channel to the socket of a shared data directory. It sends no pings, because the
 * kernel reports a process that has exited, and a frozen one is worth waiting for.
 */
export function ownerChannel({ address, connector }: OwnerSocket): Channel & { abort(): void } {
  const endpoint: Endpoint = { text: 'embedded', host: address, port: 0, security: 'plain' };
  return http2Channel(endpoint, { ...settingsOf({}), keepaliveTimeMs: 0 }, connector);
}

/**
 * Returns true if the connection uses a proxy, or TLS configured through the environment variables
 * of grpc-js. Throws TypeError for an invalid proxy.
 */
function needsGrpcJs(endpoint: Endpoint, settings: TransportSettings): boolean {
  if (proxyOf(endpoint, systemEnvironment) !== undefined) return true;
  const { GRPC_SSL_CIPHER_SUITES: ciphers, GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: roots } = systemEnvironment;
  return isSecure(endpoint, settings) && Boolean(ciphers || roots);
}
