/** Number formats for result tables. */
import type { Kind } from '../servers/programs.ts';

export const times = (ratio: number): string => `${ratio.toFixed(2)}×`;
export const count = (value: number): string => Math.round(value).toLocaleString('en-US');
export const seconds = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`;
/** Formats a latency with one decimal place below 10 ms, and without a unit. */
export const millis = (ms: number): string => (ms < 10 ? ms.toFixed(1) : count(ms));
export const megabytes = (bytes: number): string => count(bytes / 1e6);

/** Formats a cell as "quorate / etcd". */
export function pair<Result>(results: Partial<Record<Kind, Result>>, cell: (result: Result) => string): string {
  return [results.kvd, results.etcd].map((result) => (result === undefined ? '–' : cell(result))).join(' / ');
}
