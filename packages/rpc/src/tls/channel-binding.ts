/**
 * Ties the proof of a secret to its connection, so that whoever stands between the two ends cannot
 * pass it on (RFC 9266, tls-exporter).
 */
import type { Socket } from 'node:net';
import { isEncrypted } from './is-encrypted.ts';

/**
 * The same bytes at both ends of a secure connection, and others on every other one; none where a
 * connection is not secure. Throws before its handshake is done.
 */
export function channelBinding(socket: Socket): Buffer {
  if (!isEncrypted(socket)) return Buffer.alloc(0);
  return socket.exportKeyingMaterial(32, 'EXPORTER-Channel-Binding', Buffer.alloc(0));
}
