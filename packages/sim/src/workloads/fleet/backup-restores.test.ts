/** Fleets that are restored from real backups, next to the voters of their other generations. */
import { testSeed } from '@quorate/base/testing';
import { storeName } from '@quorate/server';
import { backupOf } from '@quorate/server/testing';
import { expect, test, vi } from 'vitest';
import { pick, shuffled } from '../../cluster/random.ts';
import { type Scenario, simulate } from '../testing/fleet-scenario.ts';
import { backUp, restoredVolume } from './forks.ts';
import type { Replica } from './replica.ts';

const sources = [
  ['the same backup', 0],
  ['a backup of the first restore', -1],
] as const;

test.for(sources)('no generation stops for a leftover voter, after a second restore from %s', ([, source]) =>
  simulate(testSeed(), async (s) => {
    const { random, cluster } = s.fleet;
    cluster.network.isForked = true;
    const backups: Buffer[][] = [];
    const generations: Replica[][] = [];
    for (let i = 0; i < 3; i++) {
      const voters = i === 0 ? await s.bootstrap() : await handOver(s, await restore(s, backups.at(source)!));
      await s.put(voters[0], `generation ${i}`);
      backups.push(await backUp(pick(random, voters)));
      await s.stop(...voters);
      generations.push(voters);
    }

    // Voters may yield to a later generation for good, so the earlier ones serve first.
    for (const [i, generation] of generations.entries()) {
      const leftovers = generations.filter((other) => other !== generation).map((other) => pick(random, other));
      const voters = shuffled(random, generation).map(({ spec }) => s.start(spec));
      const started = leftovers.map(({ spec }) => s.start(spec));
      await s.sleep(15_000);
      expect(voters.map(({ exitError }) => exitError)).toEqual([undefined, undefined, undefined]);
      for (const voter of voters) expect((await s.stored(voter))[0]).toBe(`generation ${i}`);
      await s.stop(...voters, ...started);
    }
  }),
);

test.for(['a backup without a fleet ID', 'a backup of the restored member alone'])(
  'a restore of %s outlasts the forced recovery of an earlier one with the same flags',
  (source) =>
    simulate(testSeed(), async (s) => {
      s.fleet.cluster.network.isForked = true;
      const original = await s.bootstrap();
      await s.stop(...original);
      let backup = [await backupOf(await original[0].spec.volume.backends.durableCopy().open(storeName))];
      if (source.endsWith('alone')) {
        const alone = await restore(s, backup, 'r0');
        await s.stored(alone);
        backup = await backUp(alone);
        await s.stop(alone);
      }
      const earlier = await handOver(s, await restore(s, backup, 'r0'));
      await s.stop(...earlier);
      await s.force(earlier[0], undefined, {}, true);
      const voters = await handOver(s, await restore(s, backup, 'r0'));
      await s.put(voters[0], 'restored');

      // The survivor starts without seeing the others, so that it serves when they meet.
      const survivor = s.start(earlier[0].spec);
      vi.spyOn(survivor, 'resolve').mockReturnValue([]);
      await s.put(survivor, 'recovered');
      await s.sleep(15_000);
      expect(voters.map(({ exitError }) => exitError)).toEqual([undefined, undefined, undefined]);
      for (const voter of voters) expect((await s.stored(voter))[0]).toBe('restored');
    }),
);

/** Restores a member and starts it. Without `address`, it has the default flags of `kvctl snapshot restore`. */
async function restore(s: Scenario, backup: Buffer[], address?: string): Promise<Replica> {
  const { fleet } = s;
  const volume = await restoredVolume(fleet, backup, address && `http://${address}:2380`, 0);
  return s.start({ volume, address: address ?? fleet.freeAddress(fleet.usedAddresses) });
}

/** Replaces the restored member with three voters at unused addresses. */
async function handOver(s: Scenario, restored: Replica): Promise<[Replica, Replica, Replica]> {
  const { fleet } = s;
  const start = (): Replica => s.start({ address: fleet.freeAddress(fleet.usedAddresses) });
  const voters: [Replica, Replica, Replica] = [start(), start(), start()];
  await fleet.ready(voters);
  // While the restored members remain, their incarnations tell two restores apart.
  await s.call(restored, (db) => db.leave());
  await s.stop(restored);
  for (const voter of voters) await s.stored(voter);
  return voters;
}
