/**
 * Has the thread pool write long answers to a socket: the kernel copies each byte into its own
 * memory, and for a list of some megabytes that is most of what the thread of the member would do.
 * Only without TLS, and on Linux, where a socket that is full says so at once.
 *
 * The pool writes to a number, the socket's descriptor. The socket therefore stays open until the
 * pool is done, whoever closes it: a closed number may be that of another file the next moment.
 */
import { writev } from 'node:fs';
import type { Socket } from 'node:net';
import { availableParallelism } from 'node:os';
import { platform } from 'node:process';
import { Fifo } from '@quorate/base';
import { isEncrypted } from '@quorate/tls';

/** Fewer bytes are written sooner than they are handed over. */
export const bulkBytesMin: number = 128 * 1024;
/**
 * Other answers of the connection wait behind the bytes that are handed over at once. The pool has
 * four threads, and the log needs one.
 */
const roomy = { bytesMax: 2560 * 1024, turnsMax: 2 } as const;
/** The same where other calls wait for the processor that a write keeps: see {@link isCrowded}. */
const crowded = { bytesMax: 512 * 1024, turnsMax: 1 } as const;
/** The last short write says for so many long ones that other calls are under way. */
const crowdedTurns = 4;
/** What a full socket gets first, to learn when it takes more. */
const probeBytes = 16 * 1024;

type Close = (...args: unknown[]) => unknown;

/** What node:net has behind a socket, which its type does not declare. */
interface Handle {
  readonly fd?: number;
  close?: Close;
  reset?: Close;
}

/** Whose turn it is to use the pool; process-wide, as the pool is. */
const turns = { taken: 0, waiting: new Fifo<() => void>(), sinceShortWrite: crowdedTurns };
let processors: number | undefined;

/** A connection has written short answers by itself. */
export function noteShortWrite(): void {
  turns.sinceShortWrite = 0;
}

/** Most bytes to hand over next. */
export function bulkBytesMax(): number {
  return (isCrowded() ? crowded : roomy).bytesMax;
}

/** Of two processors, the thread that reads lists has one, and all others share the second. */
function isCrowded(): boolean {
  processors ??= availableParallelism();
  return processors <= 2 && turns.sinceShortWrite < crowdedTurns;
}

function hasFreeTurn(): boolean {
  return turns.taken < (isCrowded() ? crowded : roomy).turnsMax;
}

export class BulkWriter {
  /** The socket is in use by the pool, or full: nothing else may be written to it. */
  isBusy = false;
  private readonly socket: Socket;
  private readonly fd: number;
  /** The pool has the descriptor now. */
  private isLent = false;
  private close: (() => void) | undefined;
  /** The socket took everything as soon as it was written. */
  private atOnce = true;
  private doneListeners: ((atOnce: boolean) => void)[] = [];

  private constructor(socket: Socket, handle: Handle, fd: number) {
    this.socket = socket;
    this.fd = fd;
    for (const name of ['close', 'reset'] as const) {
      const original = handle[name];
      if (original === undefined) continue;
      handle[name] = (...args) => {
        if (!this.isLent) return original.apply(handle, args);
        this.close = () => void original.apply(handle, args);
        return 0;
      };
    }
  }

  /** Undefined for a socket that only its own thread can write to. */
  static of(socket: Socket): BulkWriter | undefined {
    if (platform !== 'linux' || isEncrypted(socket)) return undefined;
    const handle = (socket as unknown as { readonly _handle?: Handle | null })._handle;
    const fd = handle?.fd;
    if (fd === undefined || fd < 0 || typeof handle?.close !== 'function') return undefined;
    return new BulkWriter(socket, handle, fd);
  }

  /**
   * Writes `pieces`, to a socket that has nothing left to write. `done` hears whether it took them
   * at once, and is not called if it was closed before.
   */
  write(pieces: readonly Buffer[], done: (atOnce: boolean) => void): void {
    this.isBusy = true;
    this.atOnce = true;
    this.doneListeners.push(done);
    this.hand(pieces);
  }

  /** Calls `fn` when the socket may be written to again; not if it was closed before. */
  whenDone(fn: () => void): void {
    this.doneListeners.push(fn);
  }

  private hand(pieces: readonly Buffer[]): void {
    if (!hasFreeTurn()) {
      turns.waiting.push(() => this.hand(pieces));
      return;
    }
    if (this.socket.destroyed) {
      passTurn();
      return;
    }
    turns.taken++;
    turns.sinceShortWrite++;
    this.isLent = true;
    writev(this.fd, pieces, (error, written) => {
      turns.taken--;
      passTurn();
      this.isLent = false;
      this.close?.();
      this.goOn(restOf(pieces, error === null ? written : 0));
    });
  }

  /** A full socket gets a little from its own thread, and says when it takes more, or is broken. */
  private goOn(rest: readonly Buffer[]): void {
    if (this.socket.destroyed) return;
    const [first, ...others] = rest;
    if (first === undefined) {
      this.isBusy = false;
      for (const listener of this.doneListeners.splice(0)) listener(this.atOnce);
      return;
    }
    this.atOnce = false;
    const left = first.length > probeBytes ? [first.subarray(probeBytes), ...others] : others;
    this.socket.write(first.subarray(0, probeBytes), (error) => {
      if (error === undefined || error === null) this.next(left);
    });
  }

  private next(left: readonly Buffer[]): void {
    if (left.length === 0) this.goOn(left);
    else this.hand(left);
  }
}

function passTurn(): void {
  if (turns.waiting.length > 0 && hasFreeTurn()) turns.waiting.shift()!();
}

function restOf(pieces: readonly Buffer[], written: number): readonly Buffer[] {
  let left = written;
  for (const [i, piece] of pieces.entries()) {
    if (left < piece.length) return [piece.subarray(left), ...pieces.slice(i + 1)];
    left -= piece.length;
  }
  return [];
}
