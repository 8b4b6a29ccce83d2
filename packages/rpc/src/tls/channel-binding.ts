/**
 * TLS channel binding (RFC 9266, tls-exporter). It ties a proof of a secret to one connection, so
 * that a man in the middle cannot relay it.
 */
import type { Socket } from 'node:net';
import { isEncrypted } from './is-encrypted.ts';

/**
 * Returns keying material that is unique to a TLS connection and equal at both ends, or an empty
 * buffer without TLS. Throws if the handshake is incomplete.
 */
export function channelBinding(socket: Socket): Buffer {
  if (!isEncrypted(socket)) return Buffer.alloc(0);
  return socket.exportKeyingMaterial(32, 'EXPORTER-Channel-Binding', Buffer.alloc(0));
}
