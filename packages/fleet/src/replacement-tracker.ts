/**
 * Notices when a replica moves to a cluster that may lack what it has seen, so that its watches do
 * not resume there (docs/internals/recovery.md).
 */
import type { Clock } from '@quorate/base';
import { isEarlierEpoch, unknownEpoch } from '@quorate/server';

export class ReplacementTracker {
  /** The wall-clock time of the last replacement, or 0. Each one increases it. */
  replacedAtMs = 0;
  /** The highest epoch that the replica has seen. */
  epoch: number = unknownEpoch;
  readonly #clock: Clock;
  readonly #onReplaced: () => void;

  constructor(clock: Clock, onReplaced: () => void) {
    this.#clock = clock;
    this.#onReplaced = onReplaced;
  }

  sawEpoch(epoch: number): void {
    if (isEarlierEpoch(this.epoch, epoch)) this.replaced();
    this.epoch = Math.max(this.epoch, epoch);
  }

  replaced(): void {
    // A time, unlike a counter, also increases when another process takes over a shared directory.
    this.replacedAtMs = Math.max(this.replacedAtMs + 1, this.#clock.wallMs());
    this.#onReplaced();
  }
}
