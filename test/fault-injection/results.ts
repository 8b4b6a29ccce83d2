/** Aggregates the result of a step from the output of its batches, and describes it. */
import type { Step } from './steps.ts';

export type Verdict = 'passed' | 'passed, with skipped tests' | 'failed';

const skippedTally = 'tests skipped';

export class StepResult {
  /** Total size of the finished batches. */
  size = 0;
  /** The command that reproduces each failed batch. */
  readonly failures: string[] = [];
  readonly #summaries: string[] = [];
  readonly #counts = new Map<string, number>();
  readonly #timesMs = new Map<string, number[]>();
  readonly #step: Pick<Step, 'tallies' | 'isScore'>;

  constructor(step: Pick<Step, 'tallies' | 'isScore'> = {}) {
    this.#step = step;
  }

  /** Adds what the tests printed with `tally` and `summarize`, and the number of skipped tests. */
  addOutput(output: string): void {
    for (const [, json] of output.matchAll(/^(?:.*\s)?tally (\{.*\})$/gm)) {
      for (const [name, value] of Object.entries(JSON.parse(json!) as Record<string, number | number[]>)) {
        if (this.#step.tallies?.includes(name) === false) continue;
        if (typeof value === 'number') this.#count(name, value);
        else this.#timesMs.set(name, [...(this.#timesMs.get(name) ?? []), ...value]);
      }
    }
    for (const [, text] of output.matchAll(/^summary (.*)$/gm)) this.#summaries.push(text!);
    const skippedCount = Number(/^\d+ passed, \d+ failed, (\d+) skipped$/m.exec(output)?.[1] ?? 0);
    if (skippedCount > 0) this.#count(skippedTally, skippedCount);
  }

  /** A score has no verdict, unless its command failed. */
  get verdict(): Verdict | undefined {
    if (this.failures.length > 0) return 'failed';
    if (this.#step.isScore) return undefined;
    return this.#counts.has(skippedTally) ? 'passed, with skipped tests' : 'passed';
  }

  toString(): string {
    const failed = this.failures.map((command) => `\`${command}\``).join(', ');
    const success = this.#step.isScore ? '' : 'passed';
    const parts = [
      failed === '' ? success : `failed: ${failed}`,
      ...this.#summaries,
      [...this.#counts].map(([name, total]) => `${total.toLocaleString('en-US')} ${name}`).join(', '),
      ...[...this.#timesMs].map(([name, values]) => `${name}: ${percentiles(values)}`),
    ];
    return parts.filter((part) => part !== '').join('; ');
  }

  #count(name: string, value: number): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + value);
  }
}

function percentiles(values: readonly number[]): string {
  const sorted = [...values].sort((a, b) => a - b);
  const at = (share: number): string => `${Math.round(sorted[Math.ceil(share * sorted.length) - 1] ?? 0)} ms`;
  return `p50 ${at(0.5)}, p90 ${at(0.9)}, maximum ${at(1)} in ${sorted.length} samples`;
}
