/**
 * Runs a real member on a file system whose disk loses unflushed data at random power failures,
 * fills up, or hangs.
 */

import { scaled } from '@quorate/base/testing';
import { afterEach, describe, expect, test } from 'vitest';
import { freshSeed } from '../support/fresh-seed.ts';
import { DiskFaultScenario } from '../support/storage/disk-fault-scenario.ts';
import { needsMounts } from '../support/storage/mounted-disk.ts';
import { tally } from '../support/tally.ts';

const failures = scaled(3);
const seed = freshSeed();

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
