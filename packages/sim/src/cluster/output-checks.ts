/**
 * Checks what the product logs and measures. It catches and retries most errors, so its log may be
 * the only sign of a bug.
 */
import { type LogFields, type Logger, type Meter, type MetricSpec, silentMeter } from '@quorate/base';
import type { Scheduler } from '../scheduler.ts';
import type { SimProcess } from './process.ts';

/** Text that no fault explains. */
const bugText =
  /\b(?:TypeError|ReferenceError|RangeError|NaN|undefined|responded twice|is not (?:a function|iterable))\b|\[object /;
const scrapeIntervalMs = 997;

export class OutputChecks {
  /** Stays false for users' code, whose own errors appear in warnings. */
  isEnabled = false;
  readonly #scheduler: Scheduler;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  readonly check = (message: string, fields: LogFields = {}): void => {
    if (!this.isEnabled) return;
    const text = [String(message), ...Object.values(fields)].join(' ');
    if (bugText.test(text)) this.#scheduler.report(`the product reported a bug: ${text}`);
  };

  readonly logger: Logger = {
    debug: this.check,
    info: this.check,
    warn: this.check,
    error: this.check,
    with: () => this.logger,
  };

  /** Returns a meter whose gauges are scraped for as long as `simProcess` runs. */
  meterOf(simProcess: SimProcess): Meter {
    if (!this.isEnabled) return silentMeter;
    const gauges = new Map<string, () => void>();
    const keyOf = ({ name, labels }: MetricSpec): string => JSON.stringify([name, labels]);
    const checkerOf = ({ name, help }: MetricSpec, min = 0): ((value: number) => void) => {
      if (!/^\w+_\w+$/.test(name) || !help) this.#scheduler.report(`the metric ${name} lacks its name or its help`);
      return (value) => void (value >= min || this.#scheduler.report(`the metric ${name} got the value ${value}`));
    };
    const scrape = (): void => {
      for (const read of gauges.values()) read();
      simProcess.after(scrapeIntervalMs, scrape);
    };
    scrape();
    return {
      counter(spec) {
        const check = checkerOf(spec);
        return { add: (amount = 1) => check(amount) };
      },
      gauge: (spec) => ({ set: checkerOf(spec, Number.NEGATIVE_INFINITY) }),
      histogram: (spec) => ({ observe: checkerOf(spec) }),
      observedGauge(spec, read) {
        const check = checkerOf(spec, Number.NEGATIVE_INFINITY);
        gauges.set(keyOf(spec), () => check(read()));
      },
      remove: (spec) => void gauges.delete(keyOf(spec)),
    };
  }
}
