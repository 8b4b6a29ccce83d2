/**
 * Logs "apply request took too long" and increments `etcd_server_slow_apply_total` for each batch
 * of entries that takes longer than `--warning-apply-duration`.
 */
import type { Clock, Counter, Logger, Meter } from '@quorate/base';
import type { Entry } from '@quorate/proto';
import { slowestText } from '../common/request-text.ts';

export interface SlowAppliesOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meter: Meter;
  readonly warningApplyMs: number;
}

export class SlowApplies {
  readonly #options: SlowAppliesOptions;
  readonly #count: Counter;
  /** When the current batch started. Undefined between batches. */
  #sinceMs: number | undefined;

  constructor(options: SlowAppliesOptions) {
    this.#options = options;
    this.#count = options.meter.counter({
      name: 'etcd_server_slow_apply_total',
      help: 'Batches of committed requests that took longer to apply than the warning threshold.',
    });
  }

  /** Starts timing a batch. Further calls for the same batch have no effect. */
  begin(): void {
    this.#sinceMs ??= this.#options.clock.nowMs();
  }

  /** Finishes timing the batch `entries`, and warns if it was slow. */
  end(entries: readonly Entry[]): void {
    const { clock, logger, warningApplyMs } = this.#options;
    const tookMs = clock.nowMs() - (this.#sinceMs ?? clock.nowMs());
    this.#sinceMs = undefined;
    if (tookMs <= warningApplyMs) return;
    this.#count.add();
    logger.warn('apply request took too long', { tookMs, entries: entries.length, ...slowestText(entries) });
  }

  /** Abandons the current batch because the state machine is being replaced. */
  forget(): void {
    this.#sinceMs = undefined;
  }
}
