/** Counts the faults that a test injects, for the report of `npm run test:crash`. */

/** Counts by kind of fault. A kind is a plural noun, such as `power failures`. */
export type FaultCounts = Record<string, number>;

let counts: FaultCounts = {};

export function countFault(kind: string): void {
  counts[kind] = (counts[kind] ?? 0) + 1;
}

/** Returns the counts since the previous call. */
export function takeFaultCounts(): FaultCounts {
  const taken = counts;
  counts = {};
  return taken;
}
