import { BootstrapPeer, FleetStatusResponse, PeerMember, PeerSeatResponse, ReplicaInfo } from '@quorate/proto';
import { expect, test } from 'vitest';
import { obstacleToOpening } from './readiness.ts';

type State = 'up' | 'down' | 'leaving' | 'learner';

const replicaAt = (host: number): BootstrapPeer =>
  BootstrapPeer.create({ name: `h${host}`, peerUrls: [`http://h${host}:2380`], incarnation: BigInt(host) });
const newcomer = replicaAt(9);

/** Returns the response of a leader whose members, counted from 1, are in these states. */
function responseOf(states: readonly State[], { seats = 3, spares = 0 } = {}): PeerSeatResponse {
  const members = states.map((state, i) =>
    PeerMember.create({ ...replicaAt(i + 1), id: BigInt(i + 1), isLearner: state === 'learner' }),
  );
  const replicas = states.map((state, i) =>
    ReplicaInfo.create({ memberID: BigInt(i + 1), isDown: state === 'down', isLeaving: state === 'leaving' }),
  );
  const serving = members.filter((_, i) => states[i] !== 'down').map(({ id }) => id);
  return PeerSeatResponse.create({ members, serving, status: FleetStatusResponse.create({ seats, spares, replicas }) });
}

const obstacle = (response: PeerSeatResponse, own = newcomer): string | undefined =>
  obstacleToOpening({ response, own });

test.each<[State[], number, RegExp | undefined]>([
  [['up', 'up', 'up'], 3, undefined],
  [['up', 'up', 'down'], 3, /^voter h3 is down/],
  [['up', 'leaving', 'up'], 3, /^voter h2 is leaving/],
  [['up', 'up', 'up', 'learner'], 3, /handover/],
  [['up', 'up', 'up', 'up'], 3, /handover/],
  [['up', 'up'], 3, /vacant seat/],
  [['up', 'up', 'up', 'up', 'down'], 5, undefined],
  [['up', 'up', 'up', 'leaving', 'down'], 5, /h4 is leaving, voter h5 is down/],
  [['up'], 1, undefined],
  [['leaving'], 1, /h1 is leaving/],
])('a newcomer to %j with %i seats waits for %s', (states, seats, expected) => {
  expect(obstacle(responseOf(states, { seats }))).toEqual(expected && expect.stringMatching(expected));
});

test("what the replica finds out itself overrides the leader's older view", () => {
  const view = { response: responseOf(['up', 'up', 'up']), own: newcomer };
  expect(obstacleToOpening({ ...view, findings: new Map([[2n, 'does not respond']]) })).toMatch(/^voter h2 does not/);
});

test('names why a connected voter counts as down', () => {
  const response = responseOf(['up', 'up', 'down']);
  response.status!.replicas[2]!.downReason = 'stalled';
  expect(obstacle(response)).toMatch(/^voter h3 is stalled/);
});

test('the second voter of a growing fleet opens, unless a third is about to be added', () => {
  expect(obstacle(responseOf(['up', 'up']), replicaAt(2))).toBeUndefined();
  expect(obstacle(responseOf(['up', 'up'], { spares: 1 }), replicaAt(2))).toMatch(/vacant seat/);
});

test("explains that the replica has a voter's address", () => {
  const namesake = { ...replicaAt(3), incarnation: 99n };
  expect(obstacle(responseOf(['up', 'up', 'up']), namesake)).toMatch(/the peer URL of the running voter h3/);
  expect(obstacle(responseOf(['up', 'up', 'down']), namesake)).toMatch(/the seat of h3/);
});
