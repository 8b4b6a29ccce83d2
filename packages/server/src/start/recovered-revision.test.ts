import fc from 'fast-check';
import { expect, test } from 'vitest';
import { revisionAfterRecovery } from './recovered-revision.ts';

const revisions = fc.oneof(fc.nat(), fc.integer({ min: 0, max: 2 ** 52 }));
const rightTimes = fc.integer({ min: Date.UTC(2026, 1), max: Date.UTC(2057, 0) });
const anyTimes = fc.oneof(rightTimes, fc.integer({ min: -8.64e15, max: 8.64e15 }));

test('counts 4,000 revisions per millisecond since 2026', () => {
  expect(revisionAfterRecovery(7, Date.UTC(2027, 0))).toBe(126_144_000_000_000);
});

test('adds 1,000,000,000 if the clock was reset, or is behind the data', () => {
  expect(revisionAfterRecovery(7, 0)).toBe(1_000_000_007);
  expect(revisionAfterRecovery(7, Date.UTC(2026, 0) + 60_000)).toBe(1_000_000_007);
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

test('passes every earlier revision in any sequence of recoveries, from backups of any age, at 1,000,000 writes/s', () => {
  const steps = fc.array(fc.record({ backup: fc.nat(), delayMs: fc.integer({ min: 1, max: 600_000 }) }));
  fc.assert(
    fc.property(fc.nat(), rightTimes, steps, (original, startMs, recoveries) => {
      const backups = [original];
      let [revision, wallMs] = [original, startMs];
      for (const { backup, delayMs } of recoveries) {
        const reached = revision + 1_000 * delayMs;
        wallMs += delayMs;
        backups.push(revision, reached);
        revision = revisionAfterRecovery(backups[backup % backups.length]!, wallMs);
        expect(revision).toBeGreaterThan(reached);
      }
    }),
  );
});
