/**
 * Logs that a peer cannot be reached, with the reason: once an outage has lasted, again at growing
 * intervals, and when it is over. Members that start together miss each other for a moment; that is
 * no outage.
 */
import { type Clock, type Facts, formatId, type Logger, type MemberId } from '@quorate/base';

/** An outage is spoken of when it has lasted that long, in milliseconds. */
const graceMs = 2_000;
/**
 * Least and greatest pause between two lines about it, in milliseconds; between them, it is as long
 * as the outage has lasted.
 */
const againMs = { min: 60_000, max: 600_000 };

export interface PeerOutageOptions {
  readonly peer: MemberId;
  /** Undefined or empty while it is not known. */
  readonly name?: () => string | undefined;
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
}

export class PeerOutage {
  readonly #options: PeerOutageOptions;
  /** Undefined while the peer can be reached. */
  #sinceMs: number | undefined;
  #nextWarningMs = 0;
  #isKnown = false;
  #why = '';

  constructor(options: PeerOutageOptions) {
    this.#options = options;
  }

  /** Where the peer was looked for last, and why it was not reached; empty while it is reached. */
  get why(): string {
    return this.#sinceMs === undefined ? '' : this.#why;
  }

  /** The peer accepted us, and then the connection was lost. */
  lost(address: string, reason: string): void {
    const { clock, logger } = this.#options;
    this.#why = `${address}: ${reason}`;
    this.#begin(clock.nowMs());
    logger.warn('lost the connection to a peer', { ...this.#peer, address, reason });
  }

  /** An attempt to reach it failed. */
  failed(address: string, error: string): void {
    const { clock, logger } = this.#options;
    const reason = plainReason(error);
    this.#why = `${address}: ${reason}`;
    const nowMs = clock.nowMs();
    const sinceMs = this.#sinceMs ?? this.#begin(nowMs);
    if (nowMs < this.#nextWarningMs) return;
    const forMs = Math.round(nowMs - sinceMs);
    logger.warn('cannot reach a peer', { ...this.#peer, address, reason, forMs });
    this.#nextWarningMs = nowMs + Math.min(Math.max(forMs, againMs.min), againMs.max);
    this.#isKnown = true;
  }

  /** The peer accepted us. */
  over(address: string): void {
    const { clock, logger } = this.#options;
    const afterMs = Math.round(clock.nowMs() - (this.#sinceMs ?? 0));
    this.#sinceMs = undefined;
    if (!this.#isKnown) return;
    this.#isKnown = false;
    logger.info('reconnected to a peer', { ...this.#peer, address, afterMs });
  }

  get #peer(): Facts {
    const { name, peer } = this.#options;
    const known = name?.() || undefined;
    return { ...(known === undefined ? {} : { name: known }), peer: formatId(peer) };
  }

  #begin(nowMs: number): number {
    this.#sinceMs = nowMs;
    this.#nextWarningMs = nowMs + graceMs;
    return nowMs;
  }
}

/** Part of the reason where a name server did not answer, which is no fault of the peer. */
export const unresolved = 'cannot be resolved';

function plainReason(error: string): string {
  return error
    .replace(/getaddrinfo (\w+) (\S+)/, `the name $2 ${unresolved} ($1)`)
    .replace(/lookup (\S+): /, `the name $1 ${unresolved}: `);
}
