/**
 * Returns the number of runs for a property test: `count`, which should take a second or two,
 * multiplied by `QUORATE_CONFORMANCE_SCALE`.
 */
export function randomRuns(count: number): number {
  return Math.ceil(count * Number(process.env['QUORATE_CONFORMANCE_SCALE'] ?? 1));
}
