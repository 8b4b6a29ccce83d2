/** Opens the channels of the default transport, which is the built-in HTTP/2 implementation. */

import type { Connector } from '@quorate/rpc/client';
import type { Channel, OpenChannel } from './channel.ts';
import type { Endpoint } from './endpoint.ts';
import { http2Channel } from './http2-transport.ts';
import { LazyChannel } from './lazy-channel.ts';
import { type GrpcOptions, settingsOf } from './transport-options.ts';

/** The socket of a shared data directory. */
export interface OwnerSocket {
  readonly address: string;
  /** Replaces a plain connection to `address`. */
  readonly connector: Connector | undefined;
}

/** Returns the default transport, which also knows how to dial `owner`. Throws TypeError for invalid certificates. */
export function defaultTransport(options: GrpcOptions, owner?: OwnerSocket): OpenChannel {
  const settings = settingsOf(options);
  return (endpoint, seeksMember) => {
    const connector = endpoint.host === owner?.address ? owner.connector : undefined;
    return new LazyChannel(async () => http2Channel(endpoint, settings, connector, seeksMember));
  };
}

/**
 * Returns a channel to the socket of a shared data directory. It sends no pings, because the
 * kernel reports a process that has exited, and a frozen one is worth waiting for.
 */
export function ownerChannel({ address, connector }: OwnerSocket): Channel & { abort(): void } {
  const endpoint: Endpoint = { text: 'embedded', host: address, port: 0, security: 'plain' };
  return http2Channel(endpoint, { ...settingsOf({}), keepaliveTimeMs: 0 }, connector);
}
