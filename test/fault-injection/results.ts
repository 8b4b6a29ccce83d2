/** Aggregates the result of a step from the output of its batches, and describes it. */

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
  readonly #tallies: readonly string[] | undefined;

  /** If `tallies` is set, other counts are ignored. */
  constructor(tallies?: readonly string[]) {
    this.#tallies = tallies;
  }

  /** Adds what the tests printed with `tally` and `summarize`, and the number of skipped tests. */
  addOutput(output: string): void {
    for (const [, json] of output.matchAll(/^(?:.*\s)?tally (\{.*\})$/gm)) {
      for (const [name, value] of Object.entries(JSON.parse(json!) as Record<string, number | number[]>)) {
        if (this.#tallies?.includes(name) === false) continue;
        if (typeof value === 'number') this.#count(name, value);
        else this.#timesMs.set(name, [...(this.#timesMs.get(name) ?? []), ...value]);
      }
    }
    for (const [, text] of output.matchAll(/^summary (.*)$/gm)) this.#summaries.push(text!);
    const skippedCount = Number(/^\d+ passed, \d+ failed, (\d+) skipped$/m.exec(output)?.[1] ?? 0);
    if (skippedCount > 0) this.#count(skippedTally, skippedCount);
  }

  get verdict(): Verdict {
    if (this.failures.length > 0) return 'failed';
    return this.#counts.has(skippedTally) ? 'passed, with skipped tests' : 'passed';
  }

  toString(): string {
    const failed = this.failures.map((command) => `\`${command}\``).join(', ');
    const parts = [
      failed === '' ? 'passed' : `failed: ${failed}`,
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
