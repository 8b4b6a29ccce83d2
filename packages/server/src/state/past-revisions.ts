/**
 * Samples the current revision over time, so that users can look up a key as of minutes, hours or
 * days ago. The store itself records no timestamps. Older samples are thinned out, and they survive
 * restarts if the runtime can persist them.
 */

import type { Meter } from '@quorate/base';
import type { PersistentText } from '../runtime.ts';

const secondMs = 1_000;
const minuteS = 60;
const hourS = 60 * minuteS;
const dayS = 24 * hourS;

/** Ages, in seconds, for which a past revision is exported as a metric. */
const ages: readonly number[] = [
  ...[1, 2, 5, 10, 20, 30].map((minutes) => minutes * minuteS),
  ...[1, 2, 4, 8, 12, 18].map((hours) => hours * hourS),
  ...[1, 1.5, 2, 3, 5, 7].map((days) => days * dayS),
];
const sampleIntervalMs = 30 * secondMs;
const saveIntervalMs = 5 * minuteS * secondMs;
/** Minimum gap between samples, as a fraction of their age. */
const spacing = 1 / 100;

/** The current revision at a wall-clock time. */
export type RevisionSample = readonly [atMs: number, revision: number];

export class PastRevisions {
  readonly #meter: Meter;
  readonly #file: PersistentText | undefined;
  /** Samples, oldest first. */
  #samples: RevisionSample[] = [];
  #isLoaded = false;
  #sampledMs = Number.NEGATIVE_INFINITY;
  #savedMs = Number.NEGATIVE_INFINITY;
  #nowMs = 0;
  /** Number of ages whose metric has been registered. */
  #metricCount = 0;

  constructor(meter: Meter, file?: PersistentText) {
    this.#meter = meter;
    this.#file = file;
  }

  /** Takes a sample if one is due. Called on every tick with the wall-clock time and revision. */
  sample(nowMs: number, revision: number): void {
    this.#nowMs = nowMs;
    // The clock may have been set back.
    if (Math.abs(nowMs - this.#sampledMs) < sampleIntervalMs) return;
    this.#sampledMs = nowMs;
    if (!this.#isLoaded) this.#load();
    const valid = this.#samples.filter(([atMs, sampled]) => atMs < nowMs && sampled <= revision);
    this.#samples = [...thinned(valid, nowMs), [nowMs, revision]];
    this.#registerMetrics();
    if (Math.abs(nowMs - this.#savedMs) < saveIntervalMs) return;
    this.#savedMs = nowMs;
    this.#file?.save(JSON.stringify(this.#samples));
  }

  /** All retained samples, oldest first. */
  get samples(): readonly RevisionSample[] {
    return this.#samples;
  }

  /** Returns the last revision sampled at least `seconds` ago, or undefined if there is none. */
  before(seconds: number): number | undefined {
    const until = this.#nowMs - seconds * secondMs;
    return this.#samples.findLast(([atMs]) => atMs <= until)?.[1];
  }

  #load(): void {
    this.#isLoaded = true;
    const text = this.#file?.load();
    if (text !== undefined) this.#samples = parseSamples(text);
  }

  /** Registers the metric for each age once a sample that old exists. */
  #registerMetrics(): void {
    const sinceMs = this.#nowMs - this.#samples[0]![0];
    for (
      let age = ages[this.#metricCount];
      age !== undefined && age * secondMs <= sinceMs;
      age = ages[++this.#metricCount]
    ) {
      const seconds = age;
      const spec = { name: 'quorate_past_revision', help: 'The store revision as of seconds_ago seconds ago.' };
      const labels = { seconds_ago: String(seconds) };
      this.#meter.observedGauge({ ...spec, labels }, () => this.before(seconds) ?? 0);
    }
  }
}

/** Drops samples that are too close together or older than the maximum age. */
function thinned(samples: readonly RevisionSample[], nowMs: number): RevisionSample[] {
  const kept: RevisionSample[] = [];
  for (const [i, sample] of samples.entries()) {
    const [nextMs] = samples[i + 1] ?? [nowMs];
    if (nextMs < nowMs - ages.at(-1)! * secondMs) continue;
    const [lastMs] = kept.at(-1) ?? [Number.NEGATIVE_INFINITY];
    if (nextMs - lastMs >= (nowMs - sample[0]) * spacing) kept.push(sample);
  }
  return kept;
}

/** Parses saved samples. Returns none if the text is truncated or otherwise invalid. */
function parseSamples(text: string): RevisionSample[] {
  try {
    const samples: unknown = JSON.parse(text);
    const isSample = (one: unknown): boolean =>
      Array.isArray(one) && one.length === 2 && one.every((number) => Number.isSafeInteger(number));
    return Array.isArray(samples) && samples.every(isSample) ? (samples as RevisionSample[]) : [];
  } catch {
    return [];
  }
}
