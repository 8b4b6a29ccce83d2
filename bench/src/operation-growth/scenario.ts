/** The interface of the growth benchmark's scenarios, and the helpers that they share. */
import type { Client } from 'quorate/client';

/** One run of a scenario, on an empty store. */
export interface Trial {
  readonly size: number;
  readonly client: Client;
  /** Returns another client, which is closed after the trial. */
  connect(): Client;
  /** Measures `work`, which runs `count` operations. Everything else is setup. */
  measure(count: number, work: () => Promise<unknown>): Promise<void>;
}

export interface Scenario {
  readonly operation: string;
  /** What there are `size` of. */
  readonly grows: string;
  /** The smaller of the two sizes. */
  readonly size: number;
  run(trial: Trial): Promise<void>;
}

/** Number of operations in a scenario where that does not follow from the size. */
export const sampleCount = 1_500;
/** Samples are short, so each setup is used for several. */
const samplesPerTrial = 3;

/** Starts `count` tasks at once. */
export function burst<T>(count: number, task: (i: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, i) => task(i)));
}

/** Runs `count` tasks, 20 at a time. */
export async function repeat(count: number, task: (i: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  await burst(20, async () => {
    while (next < count) await task(next++);
  });
}

/** Measures several samples of {@link sampleCount} calls. `i` counts the calls of all samples. */
export async function sample({ measure }: Trial, operation: (i: number) => Promise<unknown>): Promise<void> {
  for (let first = 0; first < samplesPerTrial * sampleCount; first += sampleCount)
    await measure(sampleCount, () => repeat(sampleCount, (i) => operation(first + i)));
}

/** Writes `size` keys under `data/`. */
export async function fill({ client, size }: Trial): Promise<void> {
  await client.json.putAll(Array.from({ length: size }, (_, i): [string, unknown] => [`data/${i}`, i]));
}

/** Returns a promise that resolves when `tick` has been called `count` times. */
export function countdown(count: number): { readonly done: Promise<void>; tick(): void } {
  let left = count;
  let resolve: () => void;
  const done = new Promise<void>((finish) => {
    resolve = finish;
  });
  return { done, tick: () => void (--left === 0 && resolve()) };
}
