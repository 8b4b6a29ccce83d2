/**
 * Keeps the runs of the applied log in the `meta` row `log_history`, a raftpb.LogHistory that has
 * only its runs. See docs/internals/histories.md.
 */
import { type Backend, buckets } from '@quorate/backend';
import { type Entry, LogHistory, type LogPosition } from '@quorate/proto';
import type { StoredIndex } from './consistent-index.ts';
import { currentRuns, withRun } from './log-history.ts';

export const historyKey = 'log_history';

/** Invariant: the last run has the term of the last applied entry. */
export class AppliedHistory {
  readonly #backend: Backend;
  #runs: LogPosition[];

  constructor(backend: Backend, applied: StoredIndex) {
    const row = backend.get(buckets.meta, historyKey);
    this.#backend = backend;
    this.#runs = currentRuns(row === undefined ? [] : LogHistory.decode(row).runs, applied);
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
