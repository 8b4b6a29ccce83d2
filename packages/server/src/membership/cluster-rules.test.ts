import { type KvError, Member } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import {
  type ClusterView,
  checkAddVoter,
  checkAutomaticChange,
  checkLearnerReady,
  checkPromote,
  checkRemove,
} from './cluster-rules.ts';

/**
 * The cluster as seen by member 1, one letter per member: `H` healthy, `y` connected for less than
 * 5 s, `d` down, `u` never started, `L` learner, `l` learner that is down.
 */
function seen(letters: string): ClusterView {
  const members = [...letters].map((letter, i) =>
    Member.create({ id: BigInt(i + 1), name: letter === 'u' ? '' : `m${i + 1}`, isLearner: 'Ll'.includes(letter) }),
  );
  const connectedForMs = (id: bigint): number | undefined => {
    const letter = letters[Number(id) - 1];
    if (letter === 'H' || letter === 'L') return 5_000;
    return letter === 'y' ? 4_999 : undefined;
  };
  return { self: 1n, members, connectedForMs };
}

function verdict(check: () => void): string {
  try {
    check();
    return 'allowed';
  } catch (error) {
    return (error as KvError).code;
  }
}

describe('allows a change if and only if the cluster keeps quorum', () => {
  test.each([
    ['H', 'allowed'],
    ['HH', 'allowed'],
    ['Hy', 'unhealthy'],
    ['HHH', 'allowed'],
    ['HHy', 'allowed'],
    ['HHd', 'unhealthy'],
    ['HHHd', 'allowed'],
    ['HHHHd', 'allowed'],
    ['HHHdd', 'unhealthy'],
    ['Hdd', 'unhealthy'],
    ['Hyy', 'unhealthy'],
    // A two-member cluster accepts no more voters until its second member has started.
    ['Hu', 'notEnoughStarted'],
    ['HHu', 'notEnoughStarted'],
    ['HHHu', 'allowed'],
    ['HHHuu', 'notEnoughStarted'],
    ['HHHHdd', 'allowed'],
    ['HL', 'allowed'],
    ['HHdL', 'unhealthy'],
  ])('adding a voter to %s: %s', (letters, expected) => {
    expect(verdict(() => checkAddVoter(seen(letters)))).toBe(expected);
  });

  test.each([
    ['H', 1, 'notEnoughStarted'],
    ['HH', 1, 'allowed'],
    ['HH', 2, 'allowed'],
    ['Hy', 2, 'unhealthy'],
    ['Hy', 1, 'unhealthy'],
    ['Hd', 2, 'allowed'],
    ['Hd', 1, 'unhealthy'],
    ['Hu', 2, 'allowed'],
    ['Hu', 1, 'notEnoughStarted'],
    ['HHH', 1, 'allowed'],
    ['HHd', 3, 'allowed'],
    ['HHd', 2, 'unhealthy'],
    ['HHy', 2, 'unhealthy'],
    ['HHHd', 2, 'allowed'],
    ['HHHHd', 2, 'allowed'],
    ['HHHdd', 2, 'unhealthy'],
    ['HHHdd', 4, 'allowed'],
    ['HHu', 2, 'notEnoughStarted'],
    ['HHu', 3, 'allowed'],
    ['HL', 2, 'allowed'],
    ['HdL', 3, 'allowed'],
    ['HH', 9, 'allowed'],
  ])('removal requires that quorum is kept: cluster %s, member %i: %s', (letters, id, expected) => {
    expect(verdict(() => checkRemove(seen(letters), BigInt(id)))).toBe(expected);
  });

  test.each([
    ['HL', 'allowed'],
    ['HuL', 'allowed'],
    ['HuuL', 'notEnoughStarted'],
    ['HHdL', 'allowed'],
    ['HyyL', 'allowed'],
    ['Hl', 'unhealthy'],
    ['HHl', 'allowed'],
    ['HHHl', 'allowed'],
    ['HHdl', 'unhealthy'],
  ])('promoting the learner of %s: %s', (letters, expected) => {
    expect(verdict(() => checkPromote(seen(letters), BigInt(letters.length)))).toBe(expected);
  });

  test.each([
    ['promote', 'HydL', 'allowed'],
    ['promote', 'HHdl', 'unhealthy'],
    ['remove', 'Hyd', 'allowed'],
    ['remove', 'Hyy', 'allowed'],
    ['remove', 'HdH', 'unhealthy'],
    ['remove', 'HHdL', 'allowed'],
  ] as const)('automatic change: %s the last member of %s: %s', (change, letters, expected) => {
    expect(verdict(() => checkAutomaticChange(seen(letters), change, BigInt(letters.length)))).toBe(expected);
  });
});

test('a learner is ready once it has 90% of the leader’s log', () => {
  expect(verdict(() => checkLearnerReady({ learner: 89, leader: 100 }))).toBe('learnerNotReady');
  expect(verdict(() => checkLearnerReady({ learner: 90, leader: 100 }))).toBe('allowed');
  expect(verdict(() => checkLearnerReady({ learner: 0, leader: 1 }))).toBe('learnerNotReady');
});

test('a learner that lacks over 10,000 entries is not ready, even at the high index of a restored cluster', () => {
  const leader = 126_144_000_000_000;
  expect(verdict(() => checkLearnerReady({ learner: leader - 10_001, leader }))).toBe('learnerNotReady');
  expect(verdict(() => checkLearnerReady({ learner: leader - 10_000, leader }))).toBe('allowed');
});
