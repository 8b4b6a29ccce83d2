import { expect, test } from 'vitest';
import type { EtcdEnd } from './import-etcd.ts';
import { newestEtcd } from './newest-etcd.ts';

const members = [1n, 2n, 3n, 4n].map((id) => ({ id, name: `m${id}`, peerUrls: [], isLearner: id === 4n }));
const end = (memberId: bigint, term: number, index: number): EtcdEnd => ({
  old: { memberId, members },
  last: { term, index },
});

test('the log with the highest term, and then the highest index, has every acknowledged write', () => {
  const newest = end(2n, 3, 8);
  expect(newestEtcd([end(1n, 2, 9), newest, end(3n, 3, 7)])).toBe(newest);
  expect(newestEtcd([newest, end(1n, 3, 8)])).toBe(newest);
});

test('less than a majority of the voters may lack acknowledged writes', () => {
  const refusal = /^directories of 2 of the members m1, m2, m3 are needed, not 1: /;
  expect(() => newestEtcd([end(1n, 3, 8)])).toThrow(refusal);
  expect(() => newestEtcd([end(1n, 3, 8), end(1n, 3, 8)])).toThrow(refusal);
  expect(() => newestEtcd([end(1n, 3, 8), end(4n, 3, 8)])).toThrow(refusal);
});

test('the directory of a member that the others do not have is refused', () => {
  expect(() => newestEtcd([end(1n, 3, 8), end(2n, 3, 8), end(9n, 1, 5)])).toThrow('member 9 is not in the cluster');
});
