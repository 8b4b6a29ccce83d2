import { buckets, MemoryBackendFactory } from '@quorate/backend';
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
import { Startup, writeDiscoveryFile, writeSeatFile } from '@quorate/formation';
import { BootstrapPeer, PeerMember, PeerSeatResponse } from '@quorate/proto';
import { memberDefaults, type Runtime } from '@quorate/server';
import { Wal } from '@quorate/wal';
import { afterEach, expect, test, vi } from 'vitest';
import { FleetReplica, type FleetReplicaOptions } from './fleet-replica.ts';
import { failingChannel } from './movable-channel.ts';

const own = BootstrapPeer.create({ name: 'b', peerUrls: ['http://b:2380'], incarnation: 20n });
const voter = PeerMember.create({ id: 1n, name: 'a', peerUrls: ['http://a:2380'], incarnation: 10n });

const settings = { voters: 1, graceMs: 60_000 };
const discovery = { expected: 1, rejoins: true, fleet: settings };
const config = { ...memberDefaults, name: own.name, initialCluster: [own], advertiseClientUrls: [], discovery };
const basics = { random: new SeededRandom(1), logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
const corruption = new CorruptionError('backend', 'row does not match its checksum', {});

afterEach(() => void vi.restoreAllMocks());

const unused = failingChannel(() => new Error('unexpected call'));

/** Opens a replica whose leader confirms `members`, on a runtime with the given `parts`. */
function openReplica(
  clock: ManualClock,
  members: PeerMember[],
  parts: object,
  onWait?: FleetReplicaOptions['onWait'],
): Promise<FleetReplica> {
  const unary = async (): Promise<Buffer> =>
    PeerSeatResponse.encode(PeerSeatResponse.create({ leader: voter.id, members, confirmed: true }));
  return FleetReplica.start(
    {
      config,
      settings,
      clock,
      random: new SeededRandom(1),
      logger: silentLogger,
      notices: silentLogger,
      meter: silentMeter,
      openChannel: () => ({ ...unused, unary }),
      openHost: async ({ stop }) => ({
        config,
        runtime: { ...basics, clock, startSignal: stop, ...parts } as unknown as Runtime,
        serve: () => expect.unreachable(),
        close: () => Promise.resolve(),
      }),
      onWait,
      onFatal: (error) => expect.unreachable(String(error)),
    },
    new AbortController().signal,
  );
}

test('leave() waits for the removal of a learner whose member is still starting', async () => {
  const clock = new ManualClock();
  const members = [voter];
  const disk = new MemoryDisk();
  await writeDiscoveryFile(disk, own);
  const info = {
    clusterId: 7n,
    memberId: voter.id,
    leader: voter.id,
    members,
    appliedIndex: 9,
    neededVersion: '0.1.0',
  };
  const peers = { discovery: { listen: () => {}, probe: async () => ({ at: 'running', info }) } };
  const create = vi.spyOn(Startup.prototype, 'create').mockImplementation(function (this: Startup) {
    return unlessAborted(new Promise<never>(() => {}), this.runtime.startSignal!);
  });
  const findPeers = async (): Promise<string[]> => voter.peerUrls;
  const opening = openReplica(clock, members, { disk, peers, findPeers, backends: new MemoryBackendFactory() });
  const [replica] = await Promise.all([opening, clock.run(1_000)]);
  members.push(PeerMember.create({ ...own, id: 2n, isLearner: true }));
  await clock.run(1_000);
  expect(create).toHaveBeenCalledOnce();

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
  vi.spyOn(Startup.prototype, 'recover').mockRejectedValue(corruption);
  openReplica(clock, [voter], { disk, peers, backends: new MemoryBackendFactory() }, onWait).catch(failed);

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
  const recover = vi.spyOn(Startup.prototype, 'recover').mockImplementation(async () => {
    // Only a store whose index is readable is rebuilt. This is index 0 and term 0, with their inverted copy.
    const store = await backends.open('db');
    store.put(buckets.meta, 'consistent_index', Buffer.alloc(32).fill(0xff, 16));
    store.commit();
    await store.close();
    throw corruption;
  });

  for (const expected of [2, 3]) {
    const failure = openReplica(clock, [voter], runtime).catch(String);
    await clock.run(21_000);
    expect([await failure, recover.mock.calls.length]).toEqual([
      expect.stringContaining('When a replica cannot heal'),
      expected,
    ]);
  }
});
