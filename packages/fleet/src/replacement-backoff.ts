/**
 * Remembers the addresses whose members had to be replaced. The only spare of a zone would
 * otherwise get the seat again and again, even if it cannot be dialed or has a bad disk.
 */
import { type Backoff, backoffDelayMs, type Clock } from '@quorate/base';
import { addressOf } from '@quorate/formation';

/** The longest delay, in multiples of the first. */
const factorMax = 16;
/** An address is forgotten after this many of the longest delays without a failure. */
const rememberedDelays = 8;

export class ReplacementBackoff {
  readonly #clock: Pick<Clock, 'nowMs'>;
  readonly #backoff: Backoff;
  readonly #failures = new Map<string, { readonly count: number; readonly atMs: number }>();

  constructor(clock: Pick<Clock, 'nowMs'>, initialMs: number) {
    this.#clock = clock;
    this.#backoff = { initialMs, maxMs: factorMax * initialMs };
  }

  /** Records that the member at these URLs was removed while it was absent. */
  failed(peerUrls: readonly string[]): void {
    const nowMs = this.#clock.nowMs();
    for (const [address, { atMs }] of this.#failures)
      if (nowMs - atMs >= rememberedDelays * this.#backoff.maxMs) this.#failures.delete(address);
    for (const address of new Set(peerUrls.map(addressOf)))
      this.#failures.set(address, { count: (this.#failures.get(address)?.count ?? 0) + 1, atMs: nowMs });
  }

  isBackingOff(peerUrls: readonly string[]): boolean {
    return peerUrls.some((url) => {
      const failure = this.#failures.get(addressOf(url));
      if (failure === undefined) return false;
      return this.#clock.nowMs() - failure.atMs < backoffDelayMs(this.#backoff, failure.count - 1);
    });
  }
}
