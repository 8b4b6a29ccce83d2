/** Reports a recurring error once, and reports when it is resolved. */
import { callListener, errorText, warn } from '@quorate/client/internal';

export class ProblemReports {
  readonly #what: string;
  readonly #onProblem: ((problem: unknown) => void) | undefined;
  /** The text of the last reported error, or undefined if there is no problem. */
  #problem: string | undefined;

  /** Without a listener, problems become process warnings that start with `what`. */
  constructor(what: string, onProblem: ((problem: unknown) => void) | undefined) {
    this.#what = what;
    this.#onProblem = onProblem;
  }

  /** Sets the current problem, or clears it when called without one. */
  report(problem?: unknown): void {
    const text = problem === undefined ? undefined : errorText(problem);
    if (text === this.#problem) return;
    this.#problem = text;
    if (this.#onProblem !== undefined) callListener(this.#onProblem, problem);
    else if (text !== undefined) warn(`${this.#what}: ${text}`);
  }
}
