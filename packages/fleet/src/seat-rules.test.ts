import { expect, test } from 'vitest';
import { type Candidate, hasFailed, nextSeatStep, type SeatHolder, type SeatStep } from './seat-rules.ts';
import { member, replica } from './testing/seats.ts';

const graceMs = 60_000;

/** Member 1 leads and member 2 is healthy. */
function stepOf(others: readonly SeatHolder[], candidates: readonly Candidate[] = [replica(9)]): SeatStep | undefined {
  return nextSeatStep({ voters: 3, graceMs, leader: 1n, members: [member(1), member(2), ...others], candidates });
}

const learner = member(4, { isLearner: true });

test('keeps the seat of an absent voter until the grace period has expired and a successor has caught up', () => {
  const expired = member(3, { absentMs: graceMs });
  expect(stepOf([member(3, { absentMs: graceMs - 1 })])).toBeUndefined();
  expect(stepOf([expired], [])).toBeUndefined();
  expect(stepOf([expired])).toEqual({ at: 'add', replica: replica(9) });
  expect(stepOf([expired, { ...learner, log: 'lagging' }])).toBeUndefined();
  expect(stepOf([expired, learner])).toMatchObject({ at: 'remove', id: 3n });
  expect(stepOf([learner])).toEqual({ at: 'promote', id: 4n });
});

test('abandons the handover if the voter returns or the learner is unreachable', () => {
  expect(stepOf([member(3), learner])).toMatchObject({ at: 'remove', id: 4n });
  expect(stepOf([member(3, { leaving: true }), { ...learner, absentMs: 10_000 }])).toMatchObject({
    at: 'remove',
    id: 4n,
  });
});

test('promotes the successor of a leaving voter first', () => {
  const leaving = member(3, { leaving: true });
  expect(stepOf([leaving], [])).toBeUndefined();
  expect(stepOf([leaving, learner])).toEqual({ at: 'promote', id: 4n });
  expect(stepOf([leaving, member(4)])).toMatchObject({ at: 'remove', id: 3n });
});

test('never leaves a leaving voter as one of two', () => {
  const members = [member(1), member(2, { leaving: true }), member(3, { absentMs: graceMs })];
  const view = { voters: 3, graceMs, leader: 1n, candidates: [] };
  expect(nextSeatStep({ ...view, members: [...members, learner] })).toEqual({ at: 'promote', id: 4n });
  expect(nextSeatStep({ ...view, members: [...members, member(4)] })).toMatchObject({ at: 'remove', id: 3n });
});

test('a new leader removes an absent voter only once it knows that no other is leaving', () => {
  const members = [member(1), member(2, { report: undefined }), member(3, { absentMs: graceMs }), learner];
  const view = { voters: 3, graceMs, leader: 1n, members, candidates: [] };
  expect(nextSeatStep({ ...view, isNewLeader: true })).toBeUndefined();
  expect(nextSeatStep(view)).toMatchObject({ at: 'remove', id: 3n });
});

test('a moved leader replaces all inherited URLs before it updates its own, and seats no spare until then', () => {
  const members = [member(1, { peerUrls: ['http://old:2380'] }), member(2), member(3, { absentMs: graceMs })];
  const view = { voters: 3, graceMs, leader: 1n, members, candidates: [replica(9)], hasInheritedUrls: true };
  const updates = members.map(() => {
    const step = nextSeatStep(view) as Extract<SeatStep, { at: 'update' }>;
    members[Number(step.id) - 1] = member(Number(step.id), { peerUrls: [...step.peerUrls] });
    return step.peerUrls.join();
  });
  expect(updates).toEqual(['http://h2:2380/moved-2', 'http://h3:2380/moved-3', 'http://h1:2380']);
});

test('keeps a leaving voter that the quorum needs', () => {
  const members = [member(1), member(2, { absentMs: 100 }), member(3, { leaving: true }), member(4, { absentMs: 100 })];
  expect(nextSeatStep({ voters: 3, graceMs, leader: 1n, members, candidates: [] })).toBeUndefined();
});

test('replaces a voter without the grace period if an empty replica is at its address', () => {
  const empty = replica(3, { incarnation: 33n });
  expect(stepOf([member(3)], [empty])).toBeUndefined();
  expect(stepOf([member(3, { absentMs: 5_000 })], [empty])).toMatchObject({ at: 'remove', id: 3n });
});

test.each<[string, boolean, SeatHolder, number]>([
  ['a voter that has left', false, member(3, { leaving: true }), 0],
  ['a voter that was redeployed on an empty disk', false, member(3, { absentMs: 5_000 }), 5_100],
  ['a voter that has set its data aside while running', true, member(3, { absentMs: 5_000 }), 20_000],
  ['a voter whose grace period has expired', true, member(3, { absentMs: graceMs }), 0],
  ['an absent learner', true, { ...learner, absentMs: 10_000 }, 0],
])('the removal of %s counts against its address: %s', (_name, expected, removed, uptimeMs) => {
  const candidates = [replica(3, { incarnation: 33n, uptimeMs }), replica(9, { uptimeMs: 2 * graceMs })];
  expect(hasFailed({ voters: 3, graceMs, leader: 1n, members: [removed], candidates }, removed)).toBe(expected);
});

test('shrinks only once every voter has reported the lower target', () => {
  expect(stepOf([member(3), member(4), member(5, { voters: 5 })])).toBeUndefined();
  expect(stepOf([member(3), member(4), member(5, { report: undefined })])).toBeUndefined();
  expect(stepOf([member(3), member(4), member(5)])).toMatchObject({ at: 'remove', id: 5n });
});

test('registers the new address of a voter that has moved', () => {
  const moved = member(3, { peerUrls: ['http://old:2380'] });
  expect(stepOf([moved])).toEqual({ at: 'update', id: 3n, peerUrls: ['http://h3:2380'] });
});

test('a new leader that is leaving waits for all reports, so that two such voters do not trade places forever', () => {
  const stepWith = (other: SeatHolder, isNewLeader: boolean): SeatStep | undefined => {
    const members = [member(1, { leaving: true }), member(2), member(3), other];
    return nextSeatStep({ voters: 3, graceMs, leader: 1n, isNewLeader, members, candidates: [] });
  };
  expect(stepWith(member(4, { report: undefined }), true)).toBeUndefined();
  expect(stepWith(member(4, { leaving: true }), true)).toMatchObject({ at: 'remove', id: 4n });
  expect(stepWith(member(4), true)).toEqual({ at: 'transfer' });
  expect(stepWith(member(4, { report: undefined }), false)).toEqual({ at: 'transfer' });
});

test('corrects the URLs of two voters that swapped addresses, through a temporary URL', () => {
  const at = (host: number, id: number): SeatHolder['report'] => ({
    replica: replica(host, { incarnation: BigInt(id) }),
    voters: 3,
    leaving: false,
  });
  const stepFor = (...others: SeatHolder[]): SeatStep | undefined =>
    nextSeatStep({ voters: 3, graceMs, leader: 1n, members: [member(1), ...others], candidates: [] });
  const [second, third] = [member(2, { report: at(3, 2) }), member(3, { report: at(2, 3) })];
  const aside = { ...third, peerUrls: ['http://h3:2380/moved-3'] };
  expect(stepFor(second, third)).toEqual({ at: 'update', id: 3n, peerUrls: aside.peerUrls });
  expect(stepFor(second, aside)).toEqual({ at: 'update', id: 2n, peerUrls: ['http://h3:2380'] });
  expect(stepFor({ ...second, peerUrls: ['http://h3:2380'] }, aside)).toEqual({
    at: 'update',
    id: 3n,
    peerUrls: ['http://h2:2380'],
  });
  // Two running members that claim one address are a mistake in their settings.
  expect(stepFor(second, member(3))).toBeUndefined();
});

test('replaces a voter that is connected but stalled, and does not count on its vote', () => {
  const stalled = { absentMs: graceMs, disconnectedMs: undefined };
  expect(stepOf([member(3, stalled), learner])).toMatchObject({ at: 'remove', id: 3n });
  const members = [member(1), member(2, { ...stalled, absentMs: 0 }), member(3, { absentMs: graceMs }), learner];
  expect(nextSeatStep({ voters: 3, graceMs, leader: 1n, members, candidates: [] })).toBeUndefined();
});

test("does not take a replica with a stalled voter's address for that voter without its data", () => {
  const stalled = member(3, { absentMs: 5_000, disconnectedMs: undefined });
  expect(stepOf([stalled], [replica(3, { incarnation: 33n })])).toBeUndefined();
});
