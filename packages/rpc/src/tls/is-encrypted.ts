/** Detects TLS sockets without loading node:tls, which plaintext members and clients never need. */
import type { TLSSocket } from 'node:tls';

export function isEncrypted(socket: unknown): socket is TLSSocket {
  return (socket as Partial<TLSSocket>).encrypted === true;
}
