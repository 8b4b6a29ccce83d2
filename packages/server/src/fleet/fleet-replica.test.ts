import { SeededRandom, silentLogger, unlessAborted } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { BootstrapPeer, PeerMember, PeerSeatResponse } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { memberDefaults } from '../config.ts';
import type { RemoteInfo } from '../peers/peer-transport.ts';
import { failingChannel } from '../replica/movable-channel.ts';
import type { Replica } from '../replica/replica.ts';
import type { Runtime, SeatedMember } from '../runtime.ts';
import { FleetReplica, type FleetReplicaOptions } from './fleet-replica.ts';

const own = BootstrapPeer.create({ name: 'b', peerUrls: ['http://b:2380'], incarnation: 20n });
const voter = PeerMember.create({ id: 1n, name: 'a', peerUrls: ['http://a:2380'], incarnation: 10n });

const unused = failingChannel(() => new Error('unexpected call'));

/** Opens a replica whose leader confirms `members`. */
function openReplica(
  clock: ManualClock,
  members: PeerMember[],
  startMember: FleetReplicaOptions['startMember'],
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
      openChannel: () => ({ ...unused, unary }),
      startMember,
      onFatal: (error) => expect.unreachable(String(error)),
    },
    new AbortController().signal,
  );
}

test('leave() waits for the removal of a learner whose member is still starting', async () => {
  const clock = new ManualClock();
  const members = [voter];
  const opening = openReplica(clock, members, ({ runtime, stop }) => {
    runtime({} as Runtime).fleet!.found(
      { clusterId: 7n, leader: voter.id, members } as unknown as RemoteInfo,
      own,
      true,
    );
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

test('the leader gives its address to the replicas in join every 10 seconds, until it is closed', async () => {
  const clock = new ManualClock();
  const members = [PeerMember.create({ ...own, id: 2n })];
  const view = PeerSeatResponse.create({ leader: 2n, members, confirmed: true });
  const identity = { clusterId: 7n, memberId: 2n, incarnation: own.incarnation };
  const leader: SeatedMember = { identity, isVoter: true, view: () => view, report: async () => view };
  const probe = vi.fn(() => Promise.reject(new Error('no response')));
  const usual = { peers: { discovery: { probe } }, findPeers: async () => ['http://client:2380'] };
  const replica = await openReplica(clock, members, async ({ runtime }) => {
    runtime(usual as unknown as Runtime).fleet!.started(leader);
    return { channel: unused, close: async () => {} } as Replica;
  });

  await clock.run(25_000);
  await replica.close();
  await clock.run(25_000);

  expect(probe.mock.calls).toEqual(Array(2).fill(['http://client:2380', own.peerUrls, expect.any(Number)]));
});
