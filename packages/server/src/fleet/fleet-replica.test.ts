import { SeededRandom, silentLogger, unlessAborted } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { BootstrapPeer, PeerMember, PeerSeatResponse } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { memberDefaults } from '../config.ts';
import type { RemoteInfo } from '../peers/peer-transport.ts';
import { failingChannel } from '../replica/movable-channel.ts';
import type { Runtime } from '../runtime.ts';
import { FleetReplica } from './fleet-replica.ts';

const own = BootstrapPeer.create({ name: 'b', peerUrls: ['http://b:2380'], incarnation: 20n });
const voter = PeerMember.create({ id: 1n, name: 'a', peerUrls: ['http://a:2380'], incarnation: 10n });

/** Opens a client whose leader confirms `members`, and whose own member never finishes starting. */
function openClient(clock: ManualClock, members: PeerMember[]): Promise<FleetReplica> {
  const cluster = { clusterId: 7n, leader: voter.id, members };
  const unary = async (): Promise<Buffer> =>
    PeerSeatResponse.encode(PeerSeatResponse.create({ leader: voter.id, members, confirmed: true }));
  return FleetReplica.start(
    {
      config: { ...memberDefaults, name: own.name, initialCluster: [own], advertiseClientUrls: [] },
      settings: { voters: 1, graceMs: 60_000 },
      clock,
      random: new SeededRandom(1),
      logger: silentLogger,
      openChannel: () => ({ ...failingChannel(() => new Error('unexpected stream')), unary }),
      startMember: ({ runtime, stop }) => {
        runtime({} as Runtime).fleet!.found(cluster as unknown as RemoteInfo, own, true);
        return unlessAborted(new Promise<never>(() => {}), stop);
      },
      onFatal: (error) => expect.unreachable(String(error)),
    },
    new AbortController().signal,
  );
}

test('leave() waits for the removal of a learner whose member is still starting', async () => {
  const clock = new ManualClock();
  const members = [voter];
  const [replica] = await Promise.all([openClient(clock, members), clock.run(1_000)]);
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
