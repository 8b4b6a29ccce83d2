/** Tracks all current problems of a worker or a schedule, and reports changes to one listener. */
import { callListener, errorText, warn } from '@quorate/client/internal';

interface Problem {
  readonly error: unknown;
  readonly text: string;
}

/**
 * Each source has at most one problem, which only that source clears. Invariant: the listener's
 * last argument is a current problem, or undefined if there is none.
 */
export class ProblemReports<Source extends string> {
  readonly #what: string;
  readonly #onProblem: ((problem: unknown) => void) | undefined;
  /** Ordered from oldest to newest. */
  readonly #problems = new Map<Source, Problem>();
  #reportedText: string | undefined;

  /** Without a listener, problems become process warnings that start with `what`. */
  constructor(what: string, onProblem: ((problem: unknown) => void) | undefined) {
    this.#what = what;
    this.#onProblem = onProblem;
  }

  has(source: Source): boolean {
    return this.#problems.has(source);
  }

  /** Sets the problem of a source. A recurring error is reported once. */
  report(source: Source, error: unknown): void {
    const text = errorText(error);
    if (this.#problems.get(source)?.text === text) return;
    this.#problems.delete(source);
    this.#problems.set(source, { error, text });
    this.#publishNewest();
  }

  clear(source: Source): void {
    if (this.#problems.delete(source)) this.#publishNewest();
  }

  #publishNewest(): void {
    const newest = [...this.#problems.values()].at(-1);
    if (newest?.text === this.#reportedText) return;
    this.#reportedText = newest?.text;
    if (this.#onProblem !== undefined) callListener(this.#onProblem, newest?.error);
    else if (newest !== undefined) warn(`${this.#what}: ${newest.text}`);
  }
}
