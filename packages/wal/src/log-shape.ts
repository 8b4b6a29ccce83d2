/**
 * Tracks the index range of a log and the terms of its entries. The writer uses it to decide
 * whether a snapshot mark continues or replaces the log, and from which index later segments hold
 * all live entries.
 */
import { invariant } from '@quorate/base';

/** Consecutive entries of one term, from `first` to the next run or the end of the log. */
interface Run {
  readonly first: number;
  readonly term: number;
}

export class LogShape {
  #base: number;
  #last: number;
  #runs: Run[] = [];

  /** Creates an empty log whose first entry will be at `base` + 1. */
  constructor(base: number) {
    this.#base = base;
    this.#last = base;
  }

  /** Index of the last entry, or of the snapshot mark if no entries follow it. */
  get lastIndex(): number {
    return this.#last;
  }

  /** Index of the latest snapshot mark, or 0 if there is none. */
  get base(): number {
    return this.#base;
  }

  /**
   * Adds an entry, replacing all entries from its index on. Entries at or before the snapshot mark
   * cannot be replaced.
   */
  append(index: number, term: number): void {
    invariant(index > this.#base, 'entry at or before the snapshot mark', { index, mark: this.#base });
    invariant(index <= this.#last + 1, 'gap in the appended entries', { index, last: this.#last });
    if (index <= this.#last) this.#runs = this.#runs.filter((run) => run.first < index);
    if (this.#runs.at(-1)?.term !== term) this.#runs.push({ first: index, term });
    this.#last = index;
  }

  /**
   * Records a snapshot mark, after which the log now starts. Later entries are kept if the mark
   * matches the log, and otherwise discarded as a divergent history.
   */
  mark(index: number, term: number): void {
    invariant(index >= this.#base, 'snapshot mark precedes the previous mark', { index, former: this.#base });
    if (index === this.#base) return;
    if (this.#termAt(index) !== term) {
      this.#runs = [];
      this.#last = index;
    } else {
      const current = this.#runs.findLastIndex((run) => run.first <= index);
      this.#runs.splice(0, current);
    }
    this.#base = index;
  }

  #termAt(index: number): number | undefined {
    if (index > this.#last) return undefined;
    return this.#runs.findLast((run) => run.first <= index)?.term;
  }
}
