/**
 * Notices when a replica moves to a cluster that may lack what it has seen, so that its watches do
 * not resume there (docs/internals/recovery.md).
 */
import type { Clock } from '@quorate/base';
import type { LogHistory, LogPosition } from '@quorate/proto';
import { historyContains, isEarlierEpoch, positionAt, unknownEpoch } from '@quorate/server';

export class ReplacementTracker {
  /** The wall-clock time of the last replacement, or 0. Each one increases it. */
  replacedAtMs = 0;
  /** The highest epoch that the replica has seen. */
  epoch: number = unknownEpoch;
  readonly #clock: Clock;
  readonly #onReplaced: () => void;
  #committed: LogPosition | undefined;

  constructor(clock: Clock, onReplaced: () => void) {
    this.#clock = clock;
    this.#onReplaced = onReplaced;
  }

  sawEpoch(epoch: number): void {
    if (isEarlierEpoch(this.epoch, epoch)) this.replaced();
    this.epoch = Math.max(this.epoch, epoch);
  }

  /** Takes the history of the leader, which a restored quorum may have elected. */
  sawHistory(history: LogHistory | undefined): void {
    if (history === undefined) return;
    if (this.#committed !== undefined && historyContains(history, this.#committed) === 'no') this.replaced();
    this.#committed = positionAt(history, history.commitIndex);
  }

  replaced(): void {
    // A time, unlike a counter, also increases when another process takes over a shared directory.
    this.replacedAtMs = Math.max(this.replacedAtMs + 1, this.#clock.wallMs());
    this.#onReplaced();
  }
}
