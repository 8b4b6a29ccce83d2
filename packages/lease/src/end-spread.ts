/**
 * Spreads lease expiries after a leader change, so that they are not all revoked at the same time.
 * Each second has a limited capacity, and an expiry that does not fit is delayed by whole seconds
 * to the first one that has capacity. The resulting distribution is independent of insertion order.
 */
export class EndSpread {
  readonly #perSecond: number;
  readonly #taken = new Map<number, number>();
  /** Maps a full second to a later second, such that all seconds in between are full. */
  readonly #behind = new Map<number, number>();

  constructor(perSecond: number) {
    this.#perSecond = perSecond;
  }

  /**
   * Reserves a slot and returns the expiry time: `expiryMs`, or a whole number of seconds later.
   */
  place(endsMs: number): number {
    const wanted = Math.floor(endsMs / 1000);
    const second = this.#firstWithRoom(wanted);
    const taken = (this.#taken.get(second) ?? 0) + 1;
    this.#taken.set(second, taken);
    if (taken >= this.#perSecond) this.#behind.set(second, second + 1);
    return endsMs + (second - wanted) * 1000;
  }

  /**
   * Finds the first second with capacity. Path compression keeps the amortized cost nearly
   * constant.
   */
  #firstWithRoom(wanted: number): number {
    let second = wanted;
    for (let next = this.#behind.get(second); next !== undefined; next = this.#behind.get(second)) second = next;
    for (let full = wanted; full < second; ) {
      const next = this.#behind.get(full)!;
      this.#behind.set(full, second);
      full = next;
    }
    return second;
  }
}
