import { MemberRecord } from '@quorate/proto';
import { isVoterReplacementId, kvdSettingNames, voterReplacementId } from '@quorate/server';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Joiner, type JoinView, nextJoinStep } from './join-rules.ts';

function record(id: number, fields: Partial<MemberRecord> = {}): MemberRecord {
  const name = `m${id}`;
  return MemberRecord.create({
    id: BigInt(id),
    name,
    peerUrls: [`http://${name}:2380`],
    incarnation: BigInt(100 + id),
    ...fields,
  });
}

function viewOf(members: readonly MemberRecord[], present: readonly number[] = [1, 2]): JoinView {
  const isInContact: JoinView['isInContact'] = (id) => present.includes(Number(id));
  return { members, maxLearners: 1, names: kvdSettingNames, isInContact, hasLog: () => false };
}

const lost: Joiner = { name: 'm3', peerUrls: ['http://m3:2380'], incarnation: 500n, replaces: true };

/** Applies the step to the member list, as the leader would. */
function take(members: readonly MemberRecord[], joiner: Joiner, nextId: number): MemberRecord[] | undefined {
  const step = nextJoinStep(joiner, viewOf(members));
  switch (step.at) {
    case 'mark':
      return members.map((one) => (one.id === step.id ? { ...one, peerUrls: [...step.peerUrls] } : one));
    case 'add': {
      expect(members.filter(({ isLearner }) => isLearner).length).toBeLessThan(step.learnersMax);
      expect(members.flatMap(({ peerUrls }) => peerUrls)).not.toContain(joiner.peerUrls[0]);
      const added = { name: '', peerUrls: [...joiner.peerUrls], incarnation: 0n, isLearner: true };
      const id = BigInt(nextId) << 32n;
      return [...members, record(nextId, { ...added, id: step.replacesVoter ? voterReplacementId(id) : id })];
    }
    case 'bind':
      return members.map((one) =>
        one.id === step.id ? { ...one, name: joiner.name, incarnation: joiner.incarnation } : one,
      );
    case 'remove':
      return members.filter(({ id }) => id !== step.id);
    case 'refuse':
      throw new Error(step.reason);
    default:
      return undefined;
  }
}

test('replaces a member that lost its disk with a new ID, despite any interruption', () => {
  // The disk may be lost again at any step, and a new incarnation then continues.
  fc.assert(
    fc.property(fc.array(fc.boolean(), { maxLength: 12 }), (lostAgain) => {
      let members: MemberRecord[] = [record(1), record(2), record(3)];
      let joiner = lost;
      for (let i = 0; ; i++) {
        if (lostAgain[i] === true) joiner = { ...joiner, incarnation: joiner.incarnation + 1n };
        const next = take(members, joiner, 10 + i);
        if (next === undefined) break;
        members = next;
        expect(members.some(({ name, peerUrls }) => name === 'm3' || peerUrls[0]!.includes('m3'))).toBe(true);
        expect(i).toBeLessThan(60);
      }
      expect(members.map(({ name }) => name)).toEqual(['m1', 'm2', 'm3']);
      expect(members[2]).toMatchObject({ incarnation: joiner.incarnation, isLearner: true, peerUrls: joiner.peerUrls });
      expect(members[2]!.id).not.toBe(3n);
      expect(isVoterReplacementId(members[2]!.id)).toBe(true);
    }),
  );
});

const all = [record(1), record(2), record(3)];

test.each<[string, Joiner, readonly MemberRecord[], object]>([
  ['m3 is still connected', lost, all, { final: false, reason: expect.stringContaining('was recently connected') }],
  [
    'the rejoin flag is not set',
    { ...lost, replaces: false },
    all,
    { final: true, reason: expect.stringContaining('--rejoin-after-data-loss') },
  ],
  [
    'the cluster does not know it',
    { ...lost, name: 'm4', peerUrls: ['http://m4:2380'] },
    all,
    { final: false, reason: expect.stringContaining('kvctl member add m4 --learner --peer-urls=http://m4:2380') },
  ],
  [
    'its name and address match two different members',
    { ...lost, peerUrls: ['http://m2:2380'] },
    all,
    { final: true, reason: expect.stringContaining('m2 (2) and m3 (3)') },
  ],
  [
    'another learner is catching up',
    lost,
    [...all, record(4, { isLearner: true })],
    { final: false, reason: expect.stringContaining('m4 (4)') },
  ],
])('rejects a joining member when %s', (what, joiner, members, expected) => {
  const present = what === 'm3 is still connected' ? [1, 2, 3] : [1, 2];
  expect(nextJoinStep(joiner, viewOf(members, present))).toMatchObject({ at: 'refuse', ...expected });
});

test('binds a manually added learner to the first matching member only', () => {
  const added = record(4, { name: '', incarnation: 0n, isLearner: true });
  const joiner = { name: 'm4', peerUrls: ['http://m4:2380'], incarnation: 500n, replaces: false };
  expect(nextJoinStep(joiner, viewOf([...all, added]))).toEqual({ at: 'bind', id: 4n });
  const bound = { ...added, name: 'm4', incarnation: 500n };
  expect(nextJoinStep(joiner, viewOf([...all, bound]))).toEqual({ at: 'joined', id: 4n });
  expect(nextJoinStep({ ...joiner, incarnation: 501n }, viewOf([...all, bound]))).toMatchObject({ final: true });
});

test('a joiner with the name of an absent voter removes it only with --rejoin-after-data-loss', () => {
  const joiner = { name: 'm3', peerUrls: ['http://m4:2380'], incarnation: 500n };
  const view = viewOf([...all, record(4, { name: 'm3', incarnation: 500n, isLearner: true })]);
  expect(nextJoinStep({ ...joiner, replaces: false }, view)).toEqual({ at: 'joined', id: 4n });
  expect(nextJoinStep({ ...joiner, replaces: true }, view)).toEqual({ at: 'remove', id: 3n });
});

test('a joiner replaces a voter that never started without the flag', () => {
  const neverStarted = record(3, { name: '', incarnation: 0n, peerUrls: ['http://m3:2380/replaced-3'] });
  const bound = record(4, { name: 'm3', peerUrls: ['http://m3:2380'], incarnation: 500n, isLearner: true });
  const view = viewOf([record(1), record(2), neverStarted, bound]);
  expect(nextJoinStep({ ...lost, replaces: false }, view)).toEqual({ at: 'remove', id: 3n });
});

test('the replacement of a permanent learner is not tagged for promotion', () => {
  const learner = record(3, { isLearner: true, peerUrls: ['http://m3:2380/replaced-3'] });
  expect(nextJoinStep(lost, viewOf([record(1), record(2), learner]))).toMatchObject({
    at: 'add',
    replacesVoter: false,
  });
});
