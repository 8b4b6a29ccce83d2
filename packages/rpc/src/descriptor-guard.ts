/**
 * Refuses connections when the process is close to its file descriptor limit. A member cannot
 * continue without descriptors for new WAL segments and copies of the store.
 *
 * No counting is needed: a new socket gets the lowest free descriptor (accept(2)), so its number
 * shows how many are in use.
 */
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { type Clock, type Counter, type Logger, plainAddress } from '@quorate/base';

/**
 * File descriptors that clients cannot use, reserved for the WAL, the store and peers. Matches
 * etcd's reservedInternalFDNum.
 */
export const clientReserve = 150;
/**
 * File descriptors that peers and monitoring cannot use. It is lower than the client reserve, so
 * they can still connect when clients are refused.
 */
export const internalReserve = 75;

/** The warning is logged again only after this long without a refused connection. */
const quietMs = 60_000;

export interface DescriptorGuardOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Number of descriptors to keep free, capped at half of the limit. */
  readonly reserve: number;
  /** Counts refused connections. */
  readonly refused?: Counter | undefined;
  /** The open file limit of the process, or 0 if unknown. */
  readonly limit?: number;
}

export class DescriptorGuard {
  readonly #options: DescriptorGuardOptions;
  readonly #limit: number;
  /** The lowest reserved descriptor. */
  readonly #end: number;
  #refusedAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: DescriptorGuardOptions) {
    const { reserve, limit = fileDescriptorLimit() } = options;
    this.#options = options;
    this.#limit = limit;
    this.#end = limit === 0 ? Number.POSITIVE_INFINITY : limit - Math.min(reserve, Math.floor(limit / 2));
  }

  /** Returns whether a newly accepted socket may stay open. */
  admits(socket: Socket): boolean {
    if (descriptorOf(socket) < this.#end) return true;
    const { clock, logger, refused } = this.#options;
    refused?.add();
    const now = clock.nowMs();
    if (now - this.#refusedAtMs > quietMs) {
      const fields = { fileLimit: this.#limit, usable: this.#end, remote: plainAddress(socket.remoteAddress) };
      logger.warn('refusing connections: too many open files', fields);
    }
    this.#refusedAtMs = now;
    return false;
  }
}

/** Returns the open file limit of the process, or 0 if it is unavailable. */
export function fileDescriptorLimit(): number {
  try {
    const soft = /^Max open files\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
    return soft === undefined ? 0 : Number(soft);
  } catch {
    // Not Linux.
    return 0;
  }
}

/** Returns the file descriptor from the socket's private handle, or -1 if it is unavailable. */
function descriptorOf(socket: Socket): number {
  const { _handle: handle } = socket as unknown as { readonly _handle?: { readonly fd?: number } | null };
  return handle?.fd ?? -1;
}
