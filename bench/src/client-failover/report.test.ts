import { expect, test } from 'vitest';
import { type Operation, recoveryMsOf } from './report.ts';

const failed = Number.POSITIVE_INFINITY;

/** Returns operations with these latencies, of which the first starts just before the fault. */
function operationsOf(latenciesMs: readonly number[]): Operation[] {
  return latenciesMs.map((latencyMs, i) => ({ startedMs: 1_000 * i - 100, doneMs: 1_000 * i - 100 + latencyMs }));
}

test('a caller has recovered when the first of five consecutive prompt operations completes', () => {
  expect(recoveryMsOf(operationsOf([5, 5, 5, 5, 5, 5]))).toBe(905);
  expect(recoveryMsOf(operationsOf([5, 5, failed, 2_300, 1_300, 300, 5, 5, 5]))).toBe(5_200);
});

test('a caller that keeps returning to the faulty member has not recovered', () => {
  expect(recoveryMsOf(operationsOf(Array.from({ length: 30 }, (_, i) => (i % 3 === 0 ? failed : 5))))).toBeUndefined();
});
