import { expect, test } from 'vitest';
import { newestEtcd } from './import-cluster.ts';
import type { EtcdFinalState } from './import-etcd.ts';

const members = [1n, 2n, 3n, 4n].map((id) => ({ id, name: `m${id}`, peerUrls: [], isLearner: id === 4n }));
const end = (memberId: bigint, term: number, index: number): EtcdFinalState => ({
  old: { memberId, members },
  last: { term, index },
});

test('selects the log with the highest term, then the highest index', () => {
  const newest = end(2n, 3, 8);
  expect(newestEtcd([end(1n, 2, 9), newest, end(3n, 3, 7)])).toBe(newest);
  expect(newestEtcd([newest, end(1n, 3, 8)])).toBe(newest);
});

test('rejects fewer directories than a quorum of voters', () => {
  const rejection = /^need the data directories of at least 2 of the members m1, m2, m3, but got 1: /;
  expect(() => newestEtcd([end(1n, 3, 8)])).toThrow(rejection);
  expect(() => newestEtcd([end(1n, 3, 8), end(1n, 3, 8)])).toThrow(rejection);
  expect(() => newestEtcd([end(1n, 3, 8), end(4n, 3, 8)])).toThrow(rejection);
});

test('rejects the directory of a member of another cluster', () => {
  expect(() => newestEtcd([end(1n, 3, 8), end(2n, 3, 8), end(9n, 1, 5)])).toThrow('member 9 is not in the cluster');
});
