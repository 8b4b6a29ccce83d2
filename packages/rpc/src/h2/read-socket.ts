/**
 * Reads sockets without going through Node.js streams, which allocate 64 KiB per read and queue the
 * data. That is a third of the work for a small message. The `onread` option of net.connect avoids
 * this, but is unavailable for accepted sockets, so this module sets the same internals by name. It
 * falls back to stream reads with TLS, or if the internals differ from those of Node.js 20.
 */

import { Socket } from 'node:net';
import { platform } from 'node:process';
import { isEncrypted } from '../tls/is-encrypted.ts';

/** Names of the Node.js symbols for the read buffer and its callback. */
const bufferName = 'kBuffer';
const callbackName = 'kBufferCb';

/** Private socket fields that the type declarations omit. */
interface Internals {
  [name: symbol]: unknown;
  readonly _handle?: { useUserBuffer?(buffer: Buffer): void } | null;
}

/**
 * Reads up to this size are copied into the shared 8 KiB Buffer pool, where any live slice retains
 * the whole slab.
 */
const pooledBytesMax = 1_024;

/**
 * The read buffer, shared by all sockets and as large as one Node.js read. The callback must copy
 * the data before the next read.
 */
const shared: Buffer = Buffer.allocUnsafeSlow(64 * 1024);

/**
 * Calls `onData` with each chunk read from `socket`. The callee owns the chunk. `pause`, `resume`,
 * `end` and `close` behave as usual.
 */
export function readSocket(socket: Socket, onData: (chunk: Buffer) => void): void {
  if (!readsPast(socket, onData)) socket.on('data', onData);
}

function readsPast(socket: Socket, onData: (chunk: Buffer) => void): boolean {
  // On other platforms, asynchronous reads could overwrite the shared buffer while it is in use.
  if (platform !== 'linux' || isEncrypted(socket) || !(socket instanceof Socket)) return false;
  // There is no other way to get bytes that the stream already holds.
  if (socket.readableLength > 0) return false;
  const internals = socket as unknown as Internals;
  const names = Object.getOwnPropertySymbols(socket);
  const [buffer, callback] = [bufferName, callbackName].map((name) => names.find((one) => one.description === name));
  if (buffer === undefined || callback === undefined) return false;
  if (typeof internals._handle?.useUserBuffer !== 'function') return false;
  internals[buffer] = shared;
  internals[callback] = (bytes: number): void => {
    const chunk = bytes <= pooledBytesMax ? Buffer.allocUnsafe(bytes) : Buffer.allocUnsafeSlow(bytes);
    shared.copy(chunk, 0, 0, bytes);
    onData(chunk);
  };
  internals._handle.useUserBuffer(shared);
  return true;
}
