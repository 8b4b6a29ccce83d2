/**
 * Runs a real member on a file system whose disk loses unflushed data at random power failures,
 * fills up, or hangs. `QUORATE_POWER_FAILURES` sets the number of power failures, and
 * `QUORATE_POWER_SEED` their timing.
 */
import { afterEach, describe, expect, test } from 'vitest';
import { DiskLife } from '../support/disk-life.ts';
import { needsMounts } from '../support/mounted-disk.ts';
import { tally } from '../support/tally.ts';

const failures = Number(process.env['QUORATE_POWER_FAILURES'] ?? 3);
const seed = Number(process.env['QUORATE_POWER_SEED'] ?? Date.now() % 1_000_000);

describe(`no acknowledged write is lost (seed ${seed})`, needsMounts(), () => {
  let life: DiskLife | undefined;
  afterEach(() => life?.close());

  test(`across ${failures} power failures`, async () => {
    life = await DiskLife.begin({ seed });
    for (let n = 0; n < failures; n++) await life.failPower();
    await life.judge();
    tally({ 'power failures': failures, 'acknowledged writes': life.ledger.acknowledgedCount });
    expect(life.problems).toEqual([]);
  });

  test('when the disk hangs for seconds, fills up, and recovers', async () => {
    life = await DiskLife.begin({ seed });
    await life.stall(2_000);
    await life.fill();
    await life.judge();
    expect(life.problems).toEqual([]);
  });
});
