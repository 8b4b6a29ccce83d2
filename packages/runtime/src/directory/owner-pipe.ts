/**
 * The named pipe of a shared directory on Windows, and the exchange of tokens by which its two ends
 * recognize each other. See docs/internals/shared-directories.md for the invariants.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { connect, Socket } from 'node:net';
import type { Clock } from '@quorate/base';

/** One owner's pipe. Every field is random, and no other owner uses it. */
export interface OwnerPipe {
  readonly address: string;
  readonly callerToken: Buffer;
  readonly ownerToken: Buffer;
}

const nameBytes = 16;
const tokenBytes = 32;
/** Other users can open the pipe for reading, and never send a token. */
const tokenTimeoutMs = 10_000;

export function newPipe(prefix: string): OwnerPipe {
  return pipeOf(prefix, randomBytes(nameBytes + 2 * tokenBytes));
}

/** Tells callers about a pipe, which must already be listening. */
export function publishPipe(file: string, { address, callerToken, ownerToken }: OwnerPipe): Promise<void> {
  const text = address.slice(-2 * nameBytes) + callerToken.toString('hex') + ownerToken.toString('hex');
  return writeFile(file, text, { mode: 0o600 });
}

/** Returns undefined if the file is missing, incomplete, or being deleted. */
export function readPipe(file: string, prefix: string): OwnerPipe | undefined {
  try {
    const bytes = Buffer.from(readFileSync(file, 'latin1'), 'hex');
    return bytes.length === nameBytes + 2 * tokenBytes ? pipeOf(prefix, bytes) : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Calls `onCaller` with the paused socket's first bytes once the caller has sent its token, and
 * otherwise closes the socket without writing to it.
 */
export function admitCaller(socket: Socket, pipe: OwnerPipe, clock: Clock, onCaller: (head: Buffer) => void): void {
  const timer = clock.after(tokenTimeoutMs, () => socket.destroy());
  // An unverified connection must not keep the process alive after the server has closed.
  socket.unref().once('close', () => timer.cancel());
  expectToken(socket, pipe.callerToken, (head) => {
    timer.cancel();
    socket.ref().pause().write(pipe.ownerToken);
    onCaller(head);
  });
}

/** Connects to the owner. `onData` receives only what follows its token. Without a pipe, the socket fails. */
export function dialPipe(pipe: OwnerPipe | undefined, onData: (chunk: Buffer) => void): Socket {
  if (pipe === undefined) return new Socket().destroy(new Error('no process is sharing the data directory'));
  const socket = connect({ path: pipe.address });
  socket.write(pipe.callerToken);
  expectToken(socket, pipe.ownerToken, (head) => {
    socket.on('data', onData);
    if (head.length > 0) onData(head);
  });
  return socket;
}

function pipeOf(prefix: string, bytes: Buffer): OwnerPipe {
  return {
    address: `${prefix}quorate-${bytes.toString('hex', 0, nameBytes)}`,
    callerToken: bytes.subarray(nameBytes, nameBytes + tokenBytes),
    ownerToken: bytes.subarray(nameBytes + tokenBytes),
  };
}

/** Calls `onMatch` with the bytes that arrived after `token`, or destroys the socket. */
function expectToken(socket: Socket, token: Buffer, onMatch: (head: Buffer) => void): void {
  let received = Buffer.alloc(0);
  const onData = (chunk: Buffer): void => {
    received = Buffer.concat([received, chunk]);
    if (received.length < tokenBytes) return;
    socket.off('data', onData);
    if (timingSafeEqual(received.subarray(0, tokenBytes), token)) onMatch(received.subarray(tokenBytes));
    else socket.destroy(new Error('the other end of the pipe is not a process of the data directory'));
  };
  socket.on('data', onData);
}
