import fc from 'fast-check';
import { expect, test } from 'vitest';
import { revisionAfterRecovery } from './recovered-revision.ts';

const revisions = fc.oneof(fc.nat(), fc.integer({ min: 0, max: 2 ** 52 }));
const rightTimes = fc.integer({ min: Date.UTC(2026, 1), max: Date.UTC(2057, 0) });
const anyTimes = fc.oneof(rightTimes, fc.integer({ min: -8.64e15, max: 8.64e15 }));

test('counts 4,000 revisions per millisecond since 2026', () => {
  expect(revisionAfterRecovery(7, Date.UTC(2027, 0))).toBe(126_144_000_000_000);
});

test('adds exactly 1,000,000,000 if the clock is far behind', () => {
  expect(revisionAfterRecovery(7, 0)).toBe(1_000_000_007);
  expect(revisionAfterRecovery(2e14, Date.UTC(2027, 0))).toBe(200_001_000_000_000);
});

test('adds at least 1,000,000,000, and leaves room for writes, whatever the clock says', () => {
  expect(revisionAfterRecovery(7, Date.UTC(2026, 0) + 1)).toBeGreaterThanOrEqual(1_000_000_007);
  fc.assert(
    fc.property(revisions, anyTimes, (revision, wallMs) => {
      const result = revisionAfterRecovery(revision, wallMs);
      return Number.isInteger(result) && result >= revision + 1e9 && result <= 2 ** 52 + 2e9;
    }),
  );
});

test('a second recovery of the same data passes 10,000 writes/s on the first, also after several recoveries in a row', () => {
  const delays = fc.integer({ min: 1, max: 1e8 });
  fc.assert(
    fc.property(fc.nat(), rightTimes, fc.nat(7), delays, (original, wallMs, earlierCount, delayMs) => {
      let revision = original;
      for (let i = 0; i < earlierCount; i++) revision = revisionAfterRecovery(revision, wallMs);
      const reached = revisionAfterRecovery(revision, wallMs) + 10 * delayMs;
      return revisionAfterRecovery(revision, wallMs + delayMs) >= reached;
    }),
  );
});

test('a restore of an older backup passes two recoveries in a row after five minutes', () => {
  fc.assert(
    fc.property(fc.nat(), rightTimes, fc.nat(300_000), (original, wallMs, gapMs) => {
      const second = revisionAfterRecovery(revisionAfterRecovery(original, wallMs), wallMs + gapMs);
      return revisionAfterRecovery(original, wallMs + 301_000) > second;
    }),
  );
});
