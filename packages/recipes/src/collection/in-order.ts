/** Runs the calls that share a key one after another, in call order. */

export class InOrder {
  /** For each key with an unsettled call, resolves once all of its calls have settled. */
  readonly #tails = new Map<string, Promise<unknown>>();

  /** Calls `run` immediately. It must await `earlier`, which never rejects, where its own timeout covers the wait. */
  add<Result>(key: string, run: (earlier: Promise<unknown> | undefined) => Promise<Result>): Promise<Result> {
    const earlier = this.#tails.get(key);
    const result = run(earlier);
    const tail: Promise<unknown> = Promise.allSettled([earlier, result]).then(() => {
      if (this.#tails.get(key) === tail) this.#tails.delete(key);
    });
    this.#tails.set(key, tail);
    // Observing `result` has marked it as handled, which would hide the failure of a call that is not awaited.
    return result.then();
  }
}
