import { ManualClock } from '@quorate/base/testing';
import { FleetStatusResponse, PeerSeatResponse, ReplicaInfo } from '@quorate/proto';
import { expect, test } from 'vitest';
import { Departure } from './departure.ts';

test.for([
  { spares: 1, handover: false, hasAllReports: true, givesUp: false },
  { spares: 0, handover: true, hasAllReports: true, givesUp: false },
  { spares: 0, handover: false, hasAllReports: false, givesUp: false },
  { spares: 0, handover: false, hasAllReports: true, givesUp: true },
])('a voter that does not wait for a spare gives up only if it has no successor: %j', async (state) => {
  const { spares, handover, hasAllReports, givesUp } = state;
  const departure = new Departure(new ManualClock(), () => true);
  const finished: string[] = [];
  departure.begin();
  for (const mode of ['leave', 'leaveIfSpare'] as const) void departure.finished(mode).then(() => finished.push(mode));

  const status = FleetStatusResponse.create({ spares, handover });
  departure.update(PeerSeatResponse.create({ status, hasAllReports }), true);
  await new Promise(setImmediate);

  expect(finished).toEqual(givesUp ? ['leaveIfSpare'] : []);
});

test('does not leave on a response to a report that was not sent as a leaving voter', async () => {
  const departure = new Departure(new ManualClock(), () => true);
  const finished: string[] = [];
  departure.begin();
  for (const mode of ['leaveIfSpare', 'awaitSafeExit'] as const)
    void departure.finished(mode).then(() => finished.push(mode));
  const response = PeerSeatResponse.create({
    status: FleetStatusResponse.create(),
    hasAllReports: true,
    mayExit: true,
  });

  departure.update(response, false);
  await new Promise(setImmediate);
  expect(finished).toEqual([]);

  departure.update(response, true);
  await new Promise(setImmediate);
  expect(finished).toEqual(['leaveIfSpare', 'awaitSafeExit']);
});

type Voter = 'up' | 'down' | 'leaving';

/** A leaving voter whose caller waits until it may exit. */
function waitingVoter() {
  const clock = new ManualClock();
  const peers = { hasQuorum: true };
  const departure = new Departure(clock, () => peers.hasQuorum);
  departure.begin();
  const finished = departure.finished('awaitSafeExit').then(() => true);
  return {
    clock,
    departure,
    peers,
    mayExit: () => Promise.race([finished, new Promise((resolve) => setImmediate(resolve, false))]),
    sees(others: readonly Voter[], { seats = 0, spares = 0, hasAllReports = true, mayExit = false } = {}): void {
      const replicas = ['leaving', ...others].map((state) =>
        ReplicaInfo.create({ role: 'voter', isDown: state === 'down', isLeaving: state === 'leaving' }),
      );
      const status = FleetStatusResponse.create({ seats, spares, replicas });
      departure.update(PeerSeatResponse.create({ status, hasAllReports, mayExit }), true);
    },
  };
}

test.each<[Voter[], boolean]>([
  [[], true],
  [['up'], true],
  [['up', 'up'], true],
  [['up', 'down'], false],
  [['up', 'leaving'], false],
  [['up', 'up', 'up', 'down'], true],
  [['up', 'up', 'leaving', 'down'], false],
])('with the other voters %j, whether a voter may exit is %s', async (others, expected) => {
  const { clock, departure, sees, mayExit } = waitingVoter();
  sees(others);
  clock.advance(60_000);
  expect([await mayExit(), departure.isWaiting]).toEqual([expected, !expected]);
});

test('a voter may exit once the missing one is back, no handover is possible and the leader knows all replicas', async () => {
  const { sees, mayExit } = waitingVoter();
  sees(['up', 'down']);
  sees(['up', 'up'], { hasAllReports: false });
  sees(['up', 'up'], { spares: 1 });
  expect(await mayExit()).toBe(false);
  sees(['up', 'up']);
  expect(await mayExit()).toBe(true);
});

test('a voter waits while a seat is vacant, unless it is the only one', async () => {
  const { clock, sees, mayExit } = waitingVoter();
  sees(['up'], { seats: 3 });
  clock.advance(60_000);
  expect(await mayExit()).toBe(false);
  sees([], { seats: 3 });
  clock.advance(60_000);
  expect(await mayExit()).toBe(true);
});

test('a voter may exit once its seat has moved', async () => {
  const { departure, sees, mayExit } = waitingVoter();
  sees(['up', 'down']);
  departure.hasNoSeat();
  expect(await mayExit()).toBe(true);
});

test('in a shutdown of the whole fleet, a voter stays only until the others can have seen it', async () => {
  const { clock, sees, mayExit } = waitingVoter();
  sees(['leaving', 'down']);
  expect(await mayExit()).toBe(false);
  clock.advance(250);
  expect(await mayExit()).toBe(true);
});

test('a voter may exit if the leader lets it go before another leaving one', async () => {
  const { sees, mayExit } = waitingVoter();
  sees(['up', 'leaving'], { mayExit: true });
  expect(await mayExit()).toBe(true);
});

test('a voter stays through an election, but not once the quorum is gone', async () => {
  const { clock, peers, sees, mayExit } = waitingVoter();
  sees(['up', 'down']);
  clock.advance(10_000);
  expect(await mayExit()).toBe(false);
  peers.hasQuorum = false;
  clock.advance(2_000);
  expect(await mayExit()).toBe(true);
});

test('without a quorum, a voter stays for its successor, unless it is being torn down', async () => {
  const { clock, departure, peers, sees, mayExit } = waitingVoter();
  const teardown = departure.finished('leaveIfSpare');
  sees(['leaving', 'leaving'], { spares: 3 });
  peers.hasQuorum = false;
  clock.advance(10_000);
  await teardown;
  expect(await mayExit()).toBe(false);
});
