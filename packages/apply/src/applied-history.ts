/**
 * Keeps the runs of the applied log in the `meta` row `log_history`, a raftpb.LogHistory that has
 * only its runs. See docs/internals/histories.md.
 */
import { type Backend, buckets } from '@quorate/backend';
import { type Entry, LogHistory, type LogPosition } from '@quorate/proto';
import type { StoredIndex } from './consistent-index.ts';
import { runsKnownFrom, withRun } from './log-history.ts';

export const historyKey = 'log_history';

/** Invariant: the last run has the term of the last applied entry. */
export class AppliedHistory {
  readonly #backend: Backend;
  #runs: LogPosition[];

  constructor(backend: Backend, applied: StoredIndex) {
    const row = backend.get(buckets.meta, historyKey);
    const runs = row === undefined ? [] : LogHistory.decode(row).runs;
    const last = runs.at(-1);
    // Versions up to 0.12.0 keep the row, but do not update it.
    const isCurrent = last !== undefined && last.term === applied.term && last.index <= applied.index;
    this.#backend = backend;
    this.#runs = isCurrent ? runs : runsKnownFrom(applied);
  }

  get runs(): readonly LogPosition[] {
    return this.#runs;
  }

  /** Stages a new run. Call it while applying `first`, the first entry of a term. */
  startRun(first: Entry): void {
    this.#runs = withRun(this.#runs, first);
    this.#backend.put(buckets.meta, historyKey, LogHistory.encode(LogHistory.create({ runs: this.#runs })));
  }
}
