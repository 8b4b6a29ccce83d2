/**
 * Another process fills and frees the volume of an embedded member at random moments, under writes
 * and occasional kills. No application may exit or lose an acknowledged write, `kvctl verify` must
 * pass after each kill, and the other members of a cluster must keep accepting writes, and
 * acquiring a lock that never has two holders.
 */
import { SeededRandom } from '@quorate/base';
import { optional, scaled } from '@quorate/base/testing';
import { describe, test } from 'vitest';
import { FullDiskScenario } from '../support/embedded/full-disk-scenario.ts';
import { freshSeed } from '../support/fresh-seed.ts';
import { needsMounts } from '../support/storage/mounted-disk.ts';
import { tally } from '../support/tally.ts';

const fills = scaled(100);
const seed = freshSeed();

for (const [typeIndex, type] of (['ext4', 'xfs', 'tmpfs'] as const).entries()) {
  const canMount = type === 'tmpfs' ? optional('root', process.getuid?.() === 0) : needsMounts(type);
  describe.concurrent(`${type} (seed ${seed})`, canMount, () => {
    for (const [roleIndex, role] of (['standalone', 'leader', 'follower'] as const).entries()) {
      test(`a ${role} member survives ${fills} fills`, async ({ expect, onTestFinished }) => {
        const random = new SeededRandom(9 * seed + 3 * typeIndex + roleIndex);
        const scenario = await FullDiskScenario.create(type, role, random);
        onTestFinished(() => scenario.close());
        await scenario.start();
        for (let n = 1; n <= fills; n++) {
          // A few fills outlast an election timeout and several retries.
          const fullMs = random.below(n % 10 === 5 ? 5_000 : 1_200);
          const kills = n % 48 === 0 ? 'afterward' : n % 16 === 0 ? 'whileFull' : undefined;
          await scenario.fillAndFree(fullMs, kills);
        }
        expect(await scenario.lostKeys()).toEqual([]);
        expect(scenario.overlaps, 'holders of the lock that overlap').toEqual([]);
        // The member's prediction can reject writes before any of them fails.
        const rejections = scenario.events.get('ENOSPC') ?? 0;
        expect(rejections, 'writes rejected after a real ENOSPC').toBeGreaterThan(0);
        tally({
          'full disks': fills,
          'writes rejected after ENOSPC': rejections,
          'acknowledged writes': scenario.acknowledgedCount,
          'lock holds': scenario.holdCount,
        });
      });
    }
  });
}
