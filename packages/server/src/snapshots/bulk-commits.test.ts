import { Deferred } from '@quorate/base';
import { expect, test } from 'vitest';
import { BulkCommits } from './bulk-commits.ts';

function setUp() {
  const commits: Deferred<void>[] = [];
  const store = {
    stagedBytes: 0,
    stagedCount: 0,
    commit: () => {
      store.stagedBytes = 0;
      const durable = new Deferred<void>();
      commits.push(durable);
      return { done: durable.promise, durable: durable.promise };
    },
  };
  return { commits, store, bulk: new BulkCommits(store) };
}

test('stages at most one batch while the previous one is being committed', async () => {
  const { commits, store, bulk } = setUp();
  store.stagedBytes = 1_000;
  await bulk.staged();
  expect(commits).toHaveLength(0);
  store.stagedBytes = 1_100_000;
  await bulk.staged();
  expect(commits).toHaveLength(1);
  store.stagedBytes = 1_100_000;
  let isOn = false;
  const second = bulk.staged().then(() => (isOn = true));
  await new Promise((resolve) => setImmediate(resolve));
  expect([commits.length, isOn]).toEqual([1, false]);
  commits[0]!.resolve();
  await second;
  expect(commits).toHaveLength(2);
});

test('reports a failed commit on the next call', async () => {
  const { commits, store, bulk } = setUp();
  store.stagedCount = 2_000;
  await bulk.staged();
  commits[0]!.reject(new Error('write failed'));
  await new Promise((resolve) => setImmediate(resolve));
  await expect(bulk.finish()).rejects.toThrow('write failed');
});
