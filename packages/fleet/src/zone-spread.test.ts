import fc from 'fast-check';
import { expect, test } from 'vitest';
import { fleetStatusOf } from './fleet-status.ts';
import { type Candidate, nextSeatStep, type SeatHolder, type SeatStep, type SeatView } from './seat-rules.ts';
import { member, replica } from './testing/seats.ts';

const graceMs = 60_000;

/** Returns a fleet with one replica for each letter, which is its zone. A space stands for none. */
function fleetOf(voters: string, spares = ''): SeatView {
  const seats = voters.length;
  return {
    voters: seats,
    graceMs,
    zone: voters[0]!.trim() || undefined,
    leader: 1n,
    members: [...voters].map((zone, i) => member(i + 1, { zone: zone.trim(), voters: seats })),
    candidates: [...spares].map((zone, i) => replica(seats + i + 1, { zone: zone.trim() })),
  };
}

function withMember(view: SeatView, id: number, changes: Partial<SeatHolder>): SeatView {
  return { ...view, members: view.members.map((one) => (one.id === BigInt(id) ? { ...one, ...changes } : one)) };
}

function withSpare(view: SeatView, host: number, changes: Partial<Candidate>): SeatView {
  return {
    ...view,
    candidates: view.candidates.map((one) => (one.name === `h${host}` ? { ...one, ...changes } : one)),
  };
}

/** Applies a step. A learner catches up immediately, and a running member becomes a spare when it is removed. */
function after(view: SeatView, step: SeatStep): SeatView {
  const { members, candidates, voters } = view;
  if (step.at === 'add') {
    const { incarnation, zone } = step.replica;
    const learner = member(Number(incarnation), { zone, voters, isLearner: true });
    return { ...view, members: [...members, learner], candidates: candidates.filter((one) => one !== step.replica) };
  }
  if (step.at === 'promote') return withMember(view, Number(step.id), { isLearner: false });
  if (step.at !== 'remove') throw new Error(`unexpected step ${step.at}`);
  const { id, zone, absentMs } = members.find((one) => one.id === step.id)!;
  const spare = absentMs === undefined ? [replica(Number(id), { zone })] : [];
  return { ...view, members: members.filter((one) => one.id !== id), candidates: [...spare, ...candidates] };
}

/** Returns every state until the rules take no further step. */
function historyOf(start: SeatView): SeatView[] {
  const history = [start];
  for (let step = nextSeatStep(start); step !== undefined; step = nextSeatStep(history.at(-1)!)) {
    history.push(after(history.at(-1)!, step));
    expect(history.length, 'three steps for each seat').toBeLessThanOrEqual(1 + 3 * start.voters);
  }
  return history;
}

const votersOf = ({ members }: SeatView): SeatHolder[] => members.filter(({ isLearner }) => !isLearner);
const countIn = (view: SeatView, zone: string): number => votersOf(view).filter((one) => one.zone === zone).length;
const zonesOf = (view: SeatView): string =>
  votersOf(view)
    .map(({ zone }) => zone || ' ')
    .sort()
    .join('');
const hasQuorumWithout = (view: SeatView, zone: string): boolean => countIn(view, zone) < votersOf(view).length / 2;

function anyFleet(zones: string): fc.Arbitrary<SeatView> {
  const word = (minLength: number, maxLength: number) =>
    fc.string({ unit: fc.constantFrom(...zones), minLength, maxLength });
  return fc
    .constantFrom(1, 3, 5, 7)
    .chain((seats) => fc.tuple(word(seats, seats), word(0, 6)))
    .map((words) => fleetOf(...words));
}

test('spreading ends with no spare in a zone that has two seats fewer than another', () => {
  fc.assert(
    fc.property(anyFleet('abcd '), (start) => {
      const end = historyOf(start).at(-1)!;
      const fullest = Math.max(...[...'abcd'].map((zone) => countIn(end, zone)));
      expect([end.members.length, votersOf(end).length]).toEqual([start.voters, start.voters]);
      expect(end.candidates.filter(({ zone }) => zone !== '' && countIn(end, zone) + 2 <= fullest)).toEqual([]);
    }),
    { numRuns: 300 },
  );
});

test('spreading moves one seat at a time, and keeps the leader, the voters without a zone and the fault tolerance', () => {
  fc.assert(
    fc.property(anyFleet('abcd '), (start) => {
      const survivesAny = (view: SeatView): boolean => [...'abcd'].every((zone) => hasQuorumWithout(view, zone));
      for (const view of historyOf(start)) {
        expect(votersOf(view).length).toBeGreaterThanOrEqual(start.voters);
        expect(view.members.length).toBeLessThanOrEqual(start.voters + 1);
        expect([view.members[0]!.id, countIn(view, '')]).toEqual([1n, countIn(start, '')]);
        if (survivesAny(start)) expect(survivesAny(view)).toBe(true);
      }
    }),
    { numRuns: 300 },
  );
});

test('canLoseZone holds exactly if a quorum remains, wherever the voters without a zone are', () => {
  fc.assert(
    fc.property(anyFleet('abcde '), fc.subarray([2n, 3n, 4n]), (view, down) => {
      const remainsWithout = (zone: string): boolean =>
        view.members.filter((one) => !down.includes(one.id) && one.zone !== zone && one.zone !== '').length >
        view.voters / 2;
      expect(fleetStatusOf(view, (id) => down.includes(id)).canLoseZone).toBe([...'abcde'].every(remainsWithout));
    }),
    { numRuns: 300 },
  );
});

test.each([
  ['aab', 'abc', 'abc'],
  ['aaa', 'bbc', 'abc'],
  ['aab', 'ab', 'aab'],
  ['aaaab', 'bbcc', 'aabbc'],
  ['   ', 'abc', '   '],
])('voters in "%s" with spares in "%s" end up in "%s"', (voters, spares, expected) => {
  expect(zonesOf(historyOf(fleetOf(voters, spares)).at(-1)!)).toBe(expected);
});

test.each([
  ['a c', 'abc'],
  [' a', 'aab'],
  [' ', ' ab'],
])('with spares in "%s", replacing a lost voter in c takes one handover and results in "%s"', (spares, expected) => {
  const history = historyOf(withMember(fleetOf('abc', spares), 3, { absentMs: graceMs }));
  expect([history.length, zonesOf(history.at(-1)!)]).toEqual([4, expected]);
});

test('a spare that has failed before gets a vacant seat only if there is no other', () => {
  const stepWith = (spares: string): SeatStep | undefined =>
    nextSeatStep(withSpare(withMember(fleetOf('abc', spares), 3, { absentMs: graceMs }), 4, { isBackingOff: true }));
  expect(stepWith('ca')).toMatchObject({ at: 'add', replica: { zone: 'a' } });
  expect(stepWith('c')).toMatchObject({ at: 'add', replica: { zone: 'c' } });
});

test('spreading starts only in a stable fleet', () => {
  const view = fleetOf('aab', 'c');
  const unstable = [
    withSpare(view, 4, { isStable: false }),
    withSpare(view, 4, { isBackingOff: true }),
    withMember(view, 3, { isStable: false }),
    withMember(view, 3, { log: 'lagging' }),
    withMember(view, 3, { report: undefined }),
  ];
  expect(nextSeatStep(view)).toMatchObject({ at: 'add' });
  expect(unstable.map(nextSeatStep)).toEqual(unstable.map(() => undefined));
});

test('spreading pauses while a voter reconnects or a new leader collects reports, and is abandoned if a voter is down', () => {
  const view = historyOf(fleetOf('aab', 'c'))[1]!;
  const unreported = withMember(view, 4, { report: undefined, zone: '' });
  expect(nextSeatStep(withMember(view, 3, { absentMs: 100 }))).toBeUndefined();
  expect(nextSeatStep({ ...unreported, isNewLeader: true })).toBeUndefined();
  expect(nextSeatStep(unreported)).toMatchObject({ at: 'remove', id: 4n });
  expect(nextSeatStep(withMember(view, 3, { absentMs: 5_000 }))).toMatchObject({ at: 'remove', id: 4n });
});
