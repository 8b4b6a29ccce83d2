/**
 * Simulates a week of an embedded member with default options: 50 million updates of 1,000 keys.
 */
import { scaled } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { live } from '../support/embedded/embedded-long-run.ts';

const updates = scaled(50_000_000);
const minutesPerWeek = 10_080;
// Two busy cores manage about 10,000 updates/s.
const timeout = 3 * 3_600_000;

test(
  'a week of updates causes no rejection and no growth, and the next startup is fast',
  async () => {
    const report = await live(updates, minutesPerWeek);
    console.log(JSON.stringify(report));
    expect(report).toMatchObject({ updates, rejected: 0, next: { keys: 1_000, updates } });
    expect(report.residentBytes).toBeLessThanOrEqual(300_000_000);
    expect(report.fileBytes).toBeLessThanOrEqual(1_000_000_000);
    // Measures CPU time, because wall-clock time includes other processes.
    expect(report.next.processorMs).toBeLessThanOrEqual(1_000);
  },
  timeout,
);
