/** Number formats for result tables. */

export const times = (ratio: number): string => `${ratio.toFixed(2)}×`;
export const count = (value: number): string => Math.round(value).toLocaleString('en-US');
export const seconds = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`;
/** Formats a latency with one decimal place below 10 ms, and without a unit. */
export const millis = (ms: number): string => (ms < 10 ? ms.toFixed(1) : count(ms));
