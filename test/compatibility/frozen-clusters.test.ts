/** The clusters and fleets of each release, upgraded while all their members are stopped. */
import { join } from 'node:path';
import type { Quorate } from '@quorate/quorate';
import { expect, test, vi } from 'vitest';
import { contentsOf, type FrozenCluster } from './manifest.ts';
import { forwardPeerUrls } from './port-forwarding.ts';
import { releasesSince, soon, type Thawed, thaw } from './thaw.ts';

vi.mock('node:net', { spy: true });
// Elections and handovers take several times as long on a busy host.
vi.setConfig({ testTimeout: 180_000 });

type Addresses = Pick<FrozenCluster, 'urls'>;

const tuning = { heartbeatMs: 20, electionMs: 400 };

test.for(releasesSince('0.1.0'))('a cluster of %s opens whole, and accepts writes', async (version) => {
  const { manifest, open } = thaw(version);
  const { urls, ...contents } = manifest.cluster;
  const listenUrls = await forwardPeerUrls(urls);
  const members = await Promise.all(
    Object.keys(urls).map((name) =>
      open(`cluster/${name}`, { name, tuning, cluster: { members: urls, listenPeerUrls: [listenUrls[name]!] } }),
    ),
  );

  for (const db of members) expect(await contentsOf(db)).toEqual(contents);
  const idOf = (name: string): bigint => BigInt(contents.members.find((member) => member.name === name)!.id);
  expect(members.map(({ memberId }) => memberId)).toEqual(Object.keys(urls).map(idOf));
  await expectSharedWrites(members);
});

test.for(releasesSince('0.10.0'))('a fleet of %s opens whole, and hands a seat over', async (version) => {
  const thawed = thaw(version);
  const { urls, ...contents } = thawed.manifest.fleet!;
  const start = await fleetOf(thawed, urls);
  const replicas = await Promise.all(Object.keys(urls).map(start));

  for (const db of replicas) expect(await contentsOf(db)).toEqual(contents);
  expect(replicas.map(hasSeat)).toEqual([false, true, true, true]);
  await replicas[1]!.leave({ timeoutMs: soon.timeout });
  await expect.poll(() => replicas.map(hasSeat), soon).toEqual([true, false, true, true]);
  await expectSharedWrites(replicas);
});

test.for(['pending', 'served'])('a forced recovery of 0.12.0 that is %s replaces the old voters', async (state) => {
  const thawed = thaw<Addresses>(`0.12.0-recovery-${state}`);
  const start = await fleetOf(thawed, thawed.manifest.urls);
  // r0 is the survivor, and r3 and r4 were spares.
  const voters = await Promise.all(['r0', 'r3', 'r4'].map(start));
  await expect.poll(() => voters[0]!.cluster.fleetStatus(), soon).toMatchObject({ voters: 3, canLoseVoter: true });
  const oldVoters = [await start('r1'), await start('r2')];

  const keys = state === 'served' ? { after: 'v', before: 'v' } : { before: 'v' };
  for (const db of [...voters, ...oldVoters]) expect(Object.fromEntries(await db.text.map(''))).toEqual(keys);
  const withOldData = async (): Promise<string[]> => {
    const { replicas } = await voters[0]!.cluster.fleetStatus();
    return replicas.flatMap(({ name, setAside }) => (setAside > 0 ? [name] : [])).sort();
  };
  await expect.poll(withOldData, soon).toEqual(['r1', 'r2']);
  await expectSharedWrites([...voters, ...oldVoters]);
});

test('refuses a store on which 0.1.0 skipped entries of a later version', async () => {
  const { manifest, open } = thaw<Addresses>('0.1.0-skipped-entries');
  const cluster = { members: manifest.urls, listenPeerUrls: ['http://127.0.0.1:0'] };
  await expect(open('data', { name: 'm0', cluster })).rejects.toThrow(
    'kvd 0.1.0 ran on this store and skipped entries that it does not support',
  );
});

/** Returns a function that starts a replica at its former address. */
async function fleetOf(
  { directory, open }: Thawed<unknown>,
  urls: Addresses['urls'],
): Promise<(name: string) => Promise<Quorate>> {
  const listenUrls = await forwardPeerUrls(urls);
  const common = { voters: 3, join: Object.values(urls), peerSecretFile: join(directory, 'secret') };
  return (name) => {
    const cluster = { ...common, initialAdvertisePeerUrls: [urls[name]!], listenPeerUrls: [listenUrls[name]!] };
    return open(`fleet/${name}`, { name, tuning, cluster });
  };
}

function hasSeat({ memberId }: Quorate): boolean {
  return memberId !== 0n;
}

async function expectSharedWrites(handles: readonly Quorate[]): Promise<void> {
  for (const db of handles) await db.json.update<number>('count', (count = 0) => count + 1);
  for (const db of handles) expect(await db.json.get('count')).toBe(handles.length);
}
