import { ManualClock } from '@quorate/base/testing';
import { expect, test, vi } from 'vitest';
import { ChangeFeed, ChangeFollower } from './change-feed.ts';
import { IndexPublisher } from './index-publisher.ts';
import { SharedIndexes } from './shared-indexes.ts';

/** Returns a feed that has started at index 1, and a follower that has caught up with it. */
function followedFeed() {
  const clock = new ManualClock();
  const stored = { bytes: Buffer.alloc(0) };
  const file = {
    name: 'changes',
    exists: () => true,
    append: vi.fn((bytes: Uint8Array): void => {
      stored.bytes = Buffer.concat([stored.bytes, bytes]);
    }),
    revoke: vi.fn((): void => {
      stored.bytes = Buffer.alloc(0);
    }),
  };
  const indexes = SharedIndexes.create(1024);
  const reader = {
    sizeBytes: () => stored.bytes.length,
    read: (target: Uint8Array, position: number) => stored.bytes.copy(target, 0, position) === target.length,
    close: () => {},
  };
  const follower = new ChangeFollower(reader, indexes);
  const feed = new ChangeFeed(clock, file);
  const rawNode = { isOwnQuorum: true, lastIndex: 1, hasPendingSnapshot: false, entries: () => [] };
  const state = { appliedIndex: 1 };
  const publisher = new IndexPublisher(SharedIndexes.create(1024), { clock, rawNode, state, lease: undefined });
  expect(follower.catchUp()).toBe(false);
  publisher.feed(feed);
  expect(follower.catchUp()).toBe(true);
  return { clock, stored, file, indexes, follower, feed, rawNode, state, publisher };
}

function fail(): never {
  throw new Error('no space left on device');
}

test('carries each kind of invalidation, and the applied index', () => {
  const { feed, follower, indexes } = followedFeed();
  feed.invalidateAll(2);
  feed.invalidateKey(-1, 3);
  feed.invalidateLeasedKeys(4);
  feed.flush(2);
  expect([follower.catchUp(), indexes.appliedIndex]).toEqual([true, 2]);
  expect([1, 2, 3].map((index) => indexes.isKeyUnchanged(7, index))).toEqual([false, true, true]);
  expect([1, 2, 3].map((index) => indexes.isKeyUnchanged(-1, index))).toEqual([false, false, true]);
  expect([3, 4].map((index) => indexes.hasRevocationAfter(index))).toEqual([true, false]);
});

test('appends nothing in a turn without changes', () => {
  const { publisher, file } = followedFeed();
  publisher.publish();
  expect(file.append).toHaveBeenCalledOnce();
});

test('waits for the rest of an incomplete record', () => {
  const { feed, follower, indexes, stored } = followedFeed();
  feed.flush(2);
  const complete = stored.bytes;
  stored.bytes = complete.subarray(0, -1);
  expect([follower.catchUp(), indexes.appliedIndex]).toEqual([true, 1]);
  stored.bytes = complete;
  expect([follower.catchUp(), indexes.appliedIndex]).toEqual([true, 2]);
});

test('catches up with a long backlog in steps, and is not current before the last', () => {
  const { feed, follower, indexes } = followedFeed();
  for (let hash = 0; hash < 10_000; hash++) feed.invalidateKey(hash, 2);
  feed.flush(2);
  expect([follower.catchUp(), follower.catchUp(), follower.catchUp()]).toEqual([false, false, true]);
  expect(indexes.isKeyUnchanged(9_999, 1)).toBe(false);
});

test.each<[string, (parts: ReturnType<typeof followedFeed>) => void]>([
  ['an append fails', ({ file }) => void file.append.mockImplementationOnce(fail)],
  ['the member is no longer the sole voter', ({ rawNode }) => void Object.assign(rawNode, { isOwnQuorum: false })],
  ['the member stops', ({ publisher }) => publisher.stop()],
  ['it is full', ({ feed }) => void Array.from({ length: 65_536 }, (_, hash) => feed.invalidateKey(hash, 2))],
])('ends the hits before the log is written if %s', (_, cause) => {
  const parts = followedFeed();
  const { publisher, follower, feed, rawNode, state } = parts;
  cause(parts);
  rawNode.lastIndex = state.appliedIndex = 2;
  publisher.publish();
  expect([follower.catchUp(), feed.currentName(), feed.restsUntilMs]).toEqual([false, undefined, 0]);
});

test('ends after an append that has stalled, and rests for 100 times as long', () => {
  const { clock, feed, file, follower } = followedFeed();
  const startMs = clock.nowMs();
  file.append.mockImplementationOnce(() => void clock.advance(30));
  feed.flush(2);
  expect([follower.catchUp(), feed.restsUntilMs]).toEqual([false, startMs + 3_000]);
});

test('fails each turn for as long as readers may trust a file that lacks a change', () => {
  const { feed, file, publisher, follower } = followedFeed();
  file.revoke.mockImplementationOnce(fail).mockImplementationOnce(fail);
  feed.tryToEnd();
  expect(feed.currentName()).toBeUndefined();
  expect(() => publisher.publish()).toThrow('no space');
  publisher.publish();
  expect(follower.catchUp()).toBe(false);
});
