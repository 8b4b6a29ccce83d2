/** What the simulator cannot do, because no time passes within its turns. */
import { ManualClock } from '@quorate/base/testing';
import { expect, test, vi } from 'vitest';
import { IndexPublisher } from './index-publisher.ts';
import { SharedIndexes } from './shared-indexes.ts';

test('does not make the lease look newer if the member stalls after reading its clock', () => {
  const clock = new ManualClock();
  const indexes = SharedIndexes.create(1024);
  const rawNode = { isOwnQuorum: true, lastIndex: 0, hasPendingSnapshot: false, entries: () => [] };
  const publisher = new IndexPublisher(indexes, { clock, rawNode, state: { appliedIndex: 0 }, lease: undefined });
  const startMs = 1_000;
  indexes.readMs = startMs;
  vi.spyOn(clock, 'nowMs').mockImplementationOnce(() => {
    indexes.readMs = startMs + 5_000;
    return startMs;
  });
  publisher.publish();
  expect(indexes.lease.sentMs).toBe(startMs);
});
