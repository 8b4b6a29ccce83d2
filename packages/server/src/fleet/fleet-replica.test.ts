import { MemoryBackendFactory } from '@quorate/backend';
import {
  CorruptionError,
  MemoryDisk,
  noCrashPoints,
  SeededRandom,
  silentLogger,
  silentMeter,
  unlessAborted,
} from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { BootstrapPeer, PeerMember, PeerSeatResponse } from '@quorate/proto';
import { Wal } from '@quorate/wal';
import { expect, test, vi } from 'vitest';
import { memberDefaults } from '../config.ts';
import type { FoundReplica } from '../discovery/peer-search.ts';
import { failingChannel } from '../replica/movable-channel.ts';
import type { Runtime } from '../runtime.ts';
import { writeSeatFile } from '../start/seat-file.ts';
import { FleetReplica, type FleetReplicaOptions } from './fleet-replica.ts';

const own = BootstrapPeer.create({ name: 'b', peerUrls: ['http://b:2380'], incarnation: 20n });
const voter = PeerMember.create({ id: 1n, name: 'a', peerUrls: ['http://a:2380'], incarnation: 10n });

const unused = failingChannel(() => new Error('unexpected call'));

/** Opens a replica whose leader confirms `members`. */
function openReplica(
  clock: ManualClock,
  members: PeerMember[],
  startMember: FleetReplicaOptions['startMember'],
  onWait?: FleetReplicaOptions['onWait'],
): Promise<FleetReplica> {
  const unary = async (): Promise<Buffer> =>
    PeerSeatResponse.encode(PeerSeatResponse.create({ leader: voter.id, members, confirmed: true }));
  return FleetReplica.start(
    {
      config: { ...memberDefaults, name: own.name, initialCluster: [own], advertiseClientUrls: [] },
      settings: { voters: 1, graceMs: 60_000 },
      clock,
      random: new SeededRandom(1),
      logger: silentLogger,
      notices: silentLogger,
      meter: silentMeter,
      openChannel: () => ({ ...unused, unary }),
      startMember,
      onWait,
      onFatal: (error) => expect.unreachable(String(error)),
    },
    new AbortController().signal,
  );
}

test('leave() waits for the removal of a learner whose member is still starting', async () => {
  const clock = new ManualClock();
  const members = [voter];
  const opening = openReplica(clock, members, async ({ prepare, host, stop }) => {
    const found = { clusterId: 7n, memberId: voter.id, url: voter.peerUrls[0], leader: voter.id, members };
    await prepare({ disk: new MemoryDisk() } as unknown as Runtime);
    host.found([found as unknown as FoundReplica], own, { clusterId: 7n, epoch: 0, members: [] });
    host.recorded();
    return unlessAborted(new Promise<never>(() => {}), stop);
  });
  const [replica] = await Promise.all([opening, clock.run(1_000)]);
  members.push(PeerMember.create({ ...own, id: 2n, isLearner: true }));
  await clock.run(1_000);

  const left = vi.fn();
  const leaving = replica.leave().then(left);
  await clock.run(5_000);
  expect(left).not.toHaveBeenCalled();

  members.pop();
  await Promise.all([leaving, clock.run(1_000)]);
  await replica.close();
});

test('a corrupt replica that finds no quorum changes nothing, and fails with the procedure', async () => {
  const clock = new ManualClock();
  const disk = new MemoryDisk();
  await writeSeatFile(disk, { clusterId: 7n, memberId: 2n, incarnation: own.incarnation, epoch: 1, members: [voter] });
  const before = disk.contents();
  const peers = { discovery: { probe: () => Promise.reject(new Error('connection refused')) } };
  const failed = vi.fn();
  const onWait = vi.fn();
  const startMember: FleetReplicaOptions['startMember'] = async ({ prepare }) => {
    await prepare({ clock, disk, peers, backends: new MemoryBackendFactory() } as unknown as Runtime);
    throw new CorruptionError('backend', 'row does not match its checksum', {});
  };
  openReplica(clock, [voter], startMember, onWait).catch(failed);

  await clock.run(19_000);
  expect(failed).not.toHaveBeenCalled();
  expect(onWait).toHaveBeenLastCalledWith(expect.any(CorruptionError));
  await clock.run(2_000);
  expect(failed).toHaveBeenCalledWith(expect.any(CorruptionError));
  expect(String(failed.mock.calls[0])).toMatch(/row does not match its checksum.*When a replica cannot heal/);
  expect(disk.contents()).toEqual(before);
});

test('a store that is corrupt again after its rebuild is not rebuilt a second time, even after a restart', async () => {
  const clock = new ManualClock();
  const [disk, backends] = [new MemoryDisk(), new MemoryBackendFactory()];
  const peers = { discovery: { probe: () => Promise.reject(new Error('connection refused')) } };
  const runtime = { clock, disk, backends, peers, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  const identity = { clusterId: 7n, memberId: 2n, incarnation: own.incarnation };
  await (await Wal.create({ ...runtime, random: new SeededRandom(1), directory: 'wal' }, identity)).close();
  let startups = 0;
  const startMember: FleetReplicaOptions['startMember'] = async ({ prepare }) => {
    await prepare(runtime as unknown as Runtime);
    startups++;
    await (await backends.open('db')).close();
    throw new CorruptionError('backend', 'row does not match its checksum', {});
  };

  for (const expected of [2, 3]) {
    const failure = openReplica(clock, [voter], startMember).catch(String);
    await clock.run(21_000);
    expect([await failure, startups]).toEqual([expect.stringContaining('When a replica cannot heal'), expected]);
  }
});
