/**
 * Spreads lease expiries after a leader change, so that they are not all revoked at the same time.
 * Each second has a limited capacity, and an expiry that does not fit is delayed by whole seconds
 * to the first one that has capacity. The resulting distribution is independent of insertion order.
 */
export class ExpirySpread {
  readonly #perSecond: number;
  readonly #taken = new Map<number, number>();
  /** Maps a full second to a later second, such that all seconds in between are full. */
  readonly #skipTo = new Map<number, number>();

  constructor(perSecond: number) {
    this.#perSecond = perSecond;
  }

  /**
   * Reserves a slot and returns the expiry time: `expiryMs`, or a whole number of seconds later.
   */
  reserve(expiryMs: number): number {
    const wanted = Math.floor(expiryMs / 1000);
    const second = this.#firstWithCapacity(wanted);
    const taken = (this.#taken.get(second) ?? 0) + 1;
    this.#taken.set(second, taken);
    if (taken >= this.#perSecond) this.#skipTo.set(second, second + 1);
    return expiryMs + (second - wanted) * 1000;
  }

  /**
   * Finds the first second with capacity. Path compression keeps the amortized cost nearly
   * constant.
   */
  #firstWithCapacity(wanted: number): number {
    let second = wanted;
    for (let next = this.#skipTo.get(second); next !== undefined; next = this.#skipTo.get(second)) second = next;
    for (let full = wanted; full < second; ) {
      const next = this.#skipTo.get(full)!;
      this.#skipTo.set(full, second);
      full = next;
    }
    return second;
  }
}
