/** Merges a member's errors from several sources, and reports only changes. */

/** In order of precedence, because an error in one source may cause errors in the later ones. */
const sources = ['watch', 'lease', 'writing', 'group', 'neighbors'] as const;

export class Problems {
  readonly #report: (problem: Error | undefined) => void;
  readonly #open = new Map<(typeof sources)[number], Error>();
  #reported: Error | undefined;

  constructor(report: (problem: Error | undefined) => void) {
    this.#report = report;
  }

  /** Pass `undefined` when the source has recovered. */
  set(source: (typeof sources)[number], problem: unknown): void {
    if (problem === undefined) this.#open.delete(source);
    else this.#open.set(source, problem instanceof Error ? problem : new Error(String(problem)));
    const first = sources.map((one) => this.#open.get(one)).find((problem) => problem !== undefined);
    if (first?.message === this.#reported?.message) return;
    this.#reported = first;
    this.#report(first);
  }
}
