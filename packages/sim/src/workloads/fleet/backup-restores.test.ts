/** Fleets that are restored from real backups, next to the voters of their other generations. */
import { restoreBackup } from '@quorate/backup';
import { MemoryDisk, silentLogger } from '@quorate/base';
import { ManualClock, testSeed } from '@quorate/base/testing';
import { standalonePeerUrl } from '@quorate/formation';
import { memberDefaults } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { expect, test } from 'vitest';
import { epochMs } from '../../cluster/host-clock.ts';
import { pick, shuffled } from '../../cluster/random.ts';
import { Volume } from '../../cluster/volume.ts';
import { type Scenario, simulate } from '../testing/fleet-scenario.ts';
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
      const voters = i === 0 ? await s.bootstrap() : await restore(s, backups.at(source)!);
      await s.put(voters[0], `generation ${i}`);
      backups.push(await backUp(s, pick(random, voters)));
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

function backUp(s: Scenario, voter: Replica): Promise<Buffer[]> {
  return s.call(voter, async (db) => {
    const blobs: Buffer[] = [];
    for await (const { blob } of db.maintenance.snapshot()) blobs.push(Buffer.from(blob));
    return blobs;
  });
}

/** Restores with the default flags of `kvctl snapshot restore`, and hands over to three voters at unused addresses. */
async function restore(s: Scenario, backup: Buffer[]): Promise<[Replica, Replica, Replica]> {
  const { fleet } = s;
  const volume = new Volume();
  const file = await new MemoryDisk().create('backup.db');
  await file.writeAndSync(0, backup);
  await restoreBackup({
    file,
    disk: volume.disk,
    backends: volume.backends,
    clock: Object.assign(new ManualClock(), { wallMs: () => Math.floor(epochMs + fleet.cluster.scheduler.nowMs) }),
    random: fleet.random,
    logger: silentLogger,
    checksum: crc32c,
    name: 'default',
    members: [{ name: 'default', peerUrls: [standalonePeerUrl] }],
    clusterToken: memberDefaults.initialClusterToken,
    skipHashCheck: false,
    bumpRevision: 1_000_000_000,
  });
  const start = (volume = new Volume()): Replica =>
    s.start({ volume, address: fleet.freeAddress(fleet.usedAddresses) });
  const restored = start(volume);
  const voters: [Replica, Replica, Replica] = [start(), start(), start()];
  await fleet.ready(voters);
  // While the restored members remain, their incarnations tell two restores apart.
  await s.call(restored, (db) => db.leave());
  await s.stop(restored);
  for (const voter of voters) await s.stored(voter);
  return voters;
}
