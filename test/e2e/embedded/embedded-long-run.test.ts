/**
 * Simulates three hours of updates on an embedded member with default options, to catch anything
 * that grows with updates instead of keys. test/soak simulates a week.
 */
import { expect, test } from 'vitest';
import { live } from '../../support/embedded/embedded-long-run.ts';

const updates = 250_000;

test('an embedded member stops growing after a few minutes of updates', async () => {
  const report = await live(updates, 180);
  expect(report).toMatchObject({ updates, rejected: 0, next: { keys: 1_000, updates } });
  expect(report.residentBytes).toBeLessThan(300 * 1024 * 1024);
  // Without compaction, the store would reach 50 MB.
  expect(report.fileBytes).toBeLessThan(30 * 1024 * 1024);
});
