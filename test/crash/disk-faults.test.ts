/**
 * Runs a real member on a file system whose disk loses unflushed data at random power failures,
 * fills up, or hangs. `QUORATE_POWER_FAILURES` sets the number of power failures, and
 * `QUORATE_POWER_SEED` their timing.
 */
import { afterEach, describe, expect, test } from 'vitest';
import { DiskFaultScenario } from '../support/storage/disk-fault-scenario.ts';
import { needsMounts } from '../support/storage/mounted-disk.ts';
import { tally } from '../support/tally.ts';

const failures = Number(process.env['QUORATE_POWER_FAILURES'] ?? 3);
const seed = Number(process.env['QUORATE_POWER_SEED'] ?? Date.now() % 1_000_000);

describe(`no acknowledged write is lost (seed ${seed})`, needsMounts(), () => {
  let scenario: DiskFaultScenario | undefined;
  afterEach(() => scenario?.close());

  test(`across ${failures} power failures`, async () => {
    scenario = await DiskFaultScenario.begin({ seed });
    for (let n = 0; n < failures; n++) await scenario.failPower();
    await scenario.verify();
    tally({ 'power failures': failures, 'acknowledged writes': scenario.ledger.acknowledgedCount });
    expect(scenario.problems).toEqual([]);
  });

  test('when the disk hangs for seconds, fills up, and recovers', async () => {
    scenario = await DiskFaultScenario.begin({ seed });
    await scenario.stall(2_000);
    await scenario.fill();
    await scenario.verify();
    expect(scenario.problems).toEqual([]);
  });
});
