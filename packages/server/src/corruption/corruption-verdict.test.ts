import { noMember } from '@quorate/base';
import type { HashResult } from '@quorate/mvcc';
import { describe, expect, test } from 'vitest';
import { compareCompactionHashes, differing, findCorruptMember, type PeerHash } from './corruption-verdict.ts';

const hashOf = (hash: number, compactRevision = 10, hashRevision = 50): HashResult => ({
  hash,
  compactRevision,
  hashRevision,
});
const response = (member: bigint, hash: HashResult, revision = hash.hashRevision): PeerHash => ({
  member,
  found: { ...hash, revision },
});
const silent = (member: bigint): PeerHash => ({ member, found: undefined });

describe('a periodic check', () => {
  const own = { member: 1n, before: hashOf(7), after: hashOf(8, 10, 60) };

  test.each<[string, readonly PeerHash[], bigint | undefined]>([
    ['finds nothing when all hashes match', [response(2n, hashOf(7)), response(3n, hashOf(7), 55)], undefined],
    ['finds nothing when no peer responds', [silent(2n), silent(3n)], undefined],
    ['flags a peer with a different hash', [response(2n, hashOf(7)), response(3n, hashOf(9))], 3n],
    ['ignores hashes with a different compact revision', [response(2n, hashOf(9, 5))], undefined],
    ['flags a peer that is ahead of the leader', [response(2n, hashOf(7), 61)], 2n],
    ['flags a peer that has compacted further than the leader', [response(2n, hashOf(9, 11))], 2n],
    ['reports the first of several divergent peers', [response(2n, hashOf(9)), response(3n, hashOf(9))], 2n],
  ])('%s', (_name, peers, wrong) => {
    expect(findCorruptMember(own, peers)).toBe(wrong);
  });

  test('a periodic check flags the leader when its own hash changes at the same revision', () => {
    expect(findCorruptMember({ member: 1n, before: hashOf(7), after: hashOf(8) }, [])).toBe(1n);
  });
});

describe('a compaction hash check', () => {
  const own = { member: 1n, hash: hashOf(7) };

  test.each<[string, readonly PeerHash[], { agreed: boolean; wrong: readonly bigint[] }]>([
    ['passes when all hashes match', [response(2n, hashOf(7)), response(3n, hashOf(7))], { agreed: true, wrong: [] }],
    ['passes in a single-member cluster', [], { agreed: true, wrong: [] }],
    [
      'is inconclusive while a peer does not respond',
      [response(2n, hashOf(7)), silent(3n)],
      { agreed: false, wrong: [] },
    ],
    [
      'ignores hashes with a different compact revision',
      [response(2n, hashOf(9, 3)), response(3n, hashOf(7))],
      { agreed: false, wrong: [] },
    ],
    ['flags a minority', [response(2n, hashOf(7)), response(3n, hashOf(9))], { agreed: false, wrong: [3n] }],
    [
      'flags the leader when it is in the minority',
      [response(2n, hashOf(9)), response(3n, hashOf(9))],
      { agreed: false, wrong: [1n] },
    ],
    [
      'names no member when no hash has a quorum',
      [response(2n, hashOf(9)), response(3n, hashOf(8))],
      { agreed: false, wrong: [noMember] },
    ],
    [
      'names no member when a two-member cluster diverges',
      [response(2n, hashOf(9))],
      { agreed: false, wrong: [noMember] },
    ],
    [
      'requires a quorum of all members, not of those that responded',
      [response(2n, hashOf(9)), silent(3n)],
      { agreed: false, wrong: [noMember] },
    ],
  ])('%s', (_name, peers, verdict) => {
    expect(compareCompactionHashes(own, peers)).toEqual(verdict);
  });
});

test('the initial check compares only hashes of the same revision range', () => {
  const peers = [response(2n, hashOf(7)), response(3n, hashOf(9)), response(4n, hashOf(9, 3)), silent(5n)];
  expect(differing(hashOf(7), peers)).toEqual([3n]);
});
