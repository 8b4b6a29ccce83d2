/** Keeps the results of a sample of generated mutants in a file, so that an interrupted run resumes. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Weights } from '../../sim/cpu-shares.ts';
import type { Finding } from '../bug.ts';
import type { GeneratedMutant } from './generate.ts';

export interface SampleSettings {
  readonly changed: string;
  readonly packages: readonly string[];
  readonly sample: number;
  readonly seed: number;
  readonly cpuSeconds: number;
  readonly surveySeconds: number;
}

/** The optional fields are filled in as the run proceeds. */
export interface SampledMutant extends GeneratedMutant {
  /** The simulator's targets that execute the mutant's code, or else its file. */
  weights?: Weights;
  /** Whether a seed of the survey executed the mutant's code. */
  isReached?: boolean;
  simulator?: Finding;
  /** The tests run only if the simulator misses the mutant. */
  tests?: Finding;
}

export interface SampleResults {
  readonly settings: SampleSettings;
  /** The number of mutants from which the sample was drawn. */
  readonly population: number;
  readonly mutants: readonly SampledMutant[];
  /** The cost of each test file that has been measured, and the ids of the mutants that it covers. */
  readonly testFiles: Record<string, { readonly cpuSeconds: number; readonly covers: readonly string[] }>;
  /** The seeds that failed for another reason than a mutant. */
  readonly unexplained: string[];
}

/** Returns undefined if the file does not exist, and throws if it belongs to another run. */
export function loadResults(path: string, settings: SampleSettings): SampleResults | undefined {
  if (!existsSync(path)) return undefined;
  const results = JSON.parse(readFileSync(path, 'utf8')) as SampleResults;
  if (isDeepStrictEqual(results.settings, settings)) return results;
  throw new Error(`${path} has the results of ${JSON.stringify(results.settings)}; repeat those or use another file`);
}

export function saveResults(path: string, results: SampleResults): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(`${path}.new`, `${JSON.stringify(results, undefined, 2)}\n`);
  renameSync(`${path}.new`, path);
}
