import fc from 'fast-check';
import { expect, test } from 'vitest';
import { revisionAfterRecovery } from './recovered-revision.ts';

const yearMs = 365 * 86_400_000;
const revisions = fc.oneof(fc.nat(), fc.integer({ min: 0, max: 2 ** 52 }));
const rightTimes = fc.integer({ min: Date.UTC(2026, 1), max: Date.UTC(2057, 0) });
const anyTimes = fc.oneof(rightTimes, fc.integer({ min: -8.64e15, max: 8.64e15 }));

test('counts 200 revisions per millisecond since 2026, which is at most 14 digits until 2041', () => {
  expect(revisionAfterRecovery(7, Date.UTC(2027, 0))).toBe(6_307_200_000_000);
  expect(revisionAfterRecovery(6_307_200_000_000, Date.UTC(2041, 10))).toBe(99_930_240_000_000);
});

test('counts 4,000 per millisecond for data that 0.18.0 has recovered, however often and late it is restored', () => {
  const backup = 126_144_000_000_007;
  expect(revisionAfterRecovery(backup, Date.UTC(2027, 0) + 1_000)).toBe(126_144_004_000_000);
  expect(revisionAfterRecovery(backup, Date.UTC(2027, 0) + 2_000)).toBe(126_144_008_000_000);
  expect(revisionAfterRecovery(backup, Date.UTC(2050, 0))).toBe(3_029_529_600_000_000);
});

test('adds 1,000,000,000 if the clock was reset, or is behind the data', () => {
  expect(revisionAfterRecovery(7, 0)).toBe(1_000_000_007);
  expect(revisionAfterRecovery(7, Date.UTC(2026, 0) + 60_000)).toBe(1_000_000_007);
  expect(revisionAfterRecovery(7e12, Date.UTC(2027, 0))).toBe(7_001_000_000_000);
  expect(revisionAfterRecovery(2e14, Date.UTC(2027, 0))).toBe(200_001_000_000_000);
});

test('raises the revision, and leaves room for writes, whatever the clock says', () => {
  fc.assert(
    fc.property(revisions, anyTimes, (revision, wallMs) => {
      const result = revisionAfterRecovery(revision, wallMs);
      return Number.isInteger(result) && result > revision && result <= 2 ** 52 + 1e9;
    }),
  );
});

test('adds at least 1,000,000,000 to data that was never recovered, whatever the clock says', () => {
  fc.assert(
    fc.property(fc.nat(), anyTimes, (revision, wallMs) => revisionAfterRecovery(revision, wallMs) >= revision + 1e9),
  );
});

test.for([
  ['data that was never recovered', (revision: number) => revision],
  ['data that 0.18.0 has just recovered', (_: number, wallMs: number) => (wallMs - Date.UTC(2026, 0)) * 4_000],
] as const)('passes every earlier revision in any sequence of recoveries of %s, at 199,000 writes/s', ([, first]) => {
  // Long delays cross the years in which the lower rate reaches 15 digits, and passes the revisions of 0.18.0.
  const delays = fc.oneof(fc.integer({ min: 1, max: 600_000 }), fc.integer({ min: 1, max: 3 * yearMs }));
  const steps = fc.array(fc.record({ backup: fc.nat(), delayMs: delays }), { maxLength: 8 });
  const startTimes = fc.integer({ min: Date.UTC(2027, 0), max: Date.UTC(2037, 0) });
  fc.assert(
    fc.property(fc.nat(), startTimes, steps, (original, startMs, recoveries) => {
      let [revision, wallMs] = [first(original, startMs), startMs];
      const backups = [revision];
      for (const { backup, delayMs } of recoveries) {
        const reached = revision + 199 * delayMs;
        wallMs += delayMs;
        backups.push(revision, reached);
        revision = revisionAfterRecovery(backups[backup % backups.length]!, wallMs);
        expect(revision).toBeGreaterThan(reached);
      }
    }),
    { numRuns: 300 },
  );
});
