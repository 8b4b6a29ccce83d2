/**
 * The warning "apply request took too long" and the metric `etcd_server_slow_apply_total`: batches
 * of entries that took longer than `--warning-apply-duration`. How long each kind of request takes
 * is measured in metered-applier.ts of package apply.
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
  /** When the entries that are being applied were begun; undefined between them. */
  #sinceMs: number | undefined;

  constructor(options: SlowAppliesOptions) {
    this.#options = options;
    this.#count = options.meter.counter({
      name: 'etcd_server_slow_apply_total',
      help: 'Batches of committed requests that took longer to apply than the warning threshold.',
    });
  }

  /** Entries are applied; called again for each step of those that take several. */
  begin(): void {
    this.#sinceMs ??= this.#options.clock.nowMs();
  }

  /** All of `entries` are applied. */
  end(entries: readonly Entry[]): void {
    const { clock, logger, warningApplyMs } = this.#options;
    const tookMs = clock.nowMs() - (this.#sinceMs ?? clock.nowMs());
    this.#sinceMs = undefined;
    if (tookMs <= warningApplyMs) return;
    this.#count.add();
    logger.warn('apply request took too long', { tookMs, entries: entries.length, ...slowestText(entries) });
  }

  /** Entries that were begun will not be applied: another state takes the place of this one. */
  forget(): void {
    this.#sinceMs = undefined;
  }
}
