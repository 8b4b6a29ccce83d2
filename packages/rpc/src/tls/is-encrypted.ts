/**
 * Whether a connection speaks TLS, found without loading node:tls, which members and clients
 * without TLS never need.
 */
import type { TLSSocket } from 'node:tls';

export function isEncrypted(socket: unknown): socket is TLSSocket {
  return (socket as Partial<TLSSocket>).encrypted === true;
}
