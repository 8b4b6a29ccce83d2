/**
 * Logs why a peer is unreachable: after a grace period, again at growing intervals, and on
 * recovery. The grace period avoids warnings when members start at slightly different times.
 */
import { type Clock, formatId, type LogFields, type Logger, type MemberId } from '@quorate/base';

/** How long an outage must last before it is logged. */
const graceMs = 2_000;
/** Bounds of the interval between warnings, which otherwise equals the outage's duration so far. */
const logIntervalMs = { min: 60_000, max: 600_000 };

export interface PeerOutageOptions {
  readonly peer: MemberId;
  /** Returns the peer's name, or undefined or an empty string if it is unknown. */
  readonly name?: () => string | undefined;
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
}

export class PeerOutage {
  readonly #options: PeerOutageOptions;
  /** When the outage began, or undefined while the peer is reachable. */
  #sinceMs: number | undefined;
  #nextWarningMs = 0;
  #isKnown = false;
  #why = '';

  constructor(options: PeerOutageOptions) {
    this.#options = options;
  }

  /** The last address tried and why it failed. Empty while the peer is reachable. */
  get why(): string {
    return this.#sinceMs === undefined ? '' : this.#why;
  }

  /** Records the loss of an established connection. */
  lost(address: string, reason: string): void {
    const { clock, logger } = this.#options;
    this.#why = `${address}: ${reason}`;
    this.#begin(clock.nowMs());
    logger.warn('lost the connection to a peer', { ...this.#peer, address, reason });
  }

  /** Records a failed connection attempt. */
  failed(address: string, error: string): void {
    const { clock, logger } = this.#options;
    const reason = plainReason(error);
    this.#why = `${address}: ${reason}`;
    const nowMs = clock.nowMs();
    const sinceMs = this.#sinceMs ?? this.#begin(nowMs);
    if (nowMs < this.#nextWarningMs) return;
    const forMs = Math.round(nowMs - sinceMs);
    logger.warn('cannot reach a peer', { ...this.#peer, address, reason, forMs });
    this.#nextWarningMs = nowMs + Math.min(Math.max(forMs, logIntervalMs.min), logIntervalMs.max);
    this.#isKnown = true;
  }

  /** Records a successful connection. */
  over(address: string): void {
    const { clock, logger } = this.#options;
    const afterMs = Math.round(clock.nowMs() - (this.#sinceMs ?? 0));
    this.#sinceMs = undefined;
    if (!this.#isKnown) return;
    this.#isKnown = false;
    logger.info('reconnected to a peer', { ...this.#peer, address, afterMs });
  }

  get #peer(): LogFields {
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

/** Marks an outage reason as a DNS failure rather than a failure of the peer. */
export const unresolved = 'cannot be resolved';

function plainReason(error: string): string {
  return error
    .replace(/getaddrinfo (\w+) (\S+)/, `the name $2 ${unresolved} ($1)`)
    .replace(/lookup (\S+): /, `the name $1 ${unresolved}: `);
}
