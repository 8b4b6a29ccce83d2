import { silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { Message } from '@quorate/proto';
import { expect, test } from 'vitest';
import type { SendHooks } from './replicated-state-machine.ts';
import { SnapshotSender } from './snapshot-sender.ts';

const message = Message.create({ to: 2n, term: 5 });

/**
 * A leader in term 5 whose snapshots are at index 70. `ends` determines how each transfer finishes.
 */
function start(ends: (hooks: SendHooks) => Promise<void>) {
  const clock = new ManualClock();
  const events: string[] = [];
  const raft = { term: 5 };
  const sender = new SnapshotSender({
    clock,
    logger: silentLogger,
    node: { call: (fn) => fn() },
    rawNode: {
      get term() {
        return raft.term;
      },
      reportSnapshotIndex: (id, index) => void events.push(`raft: ${id} at ${index}`),
      reportSnapshot: (id, ok) => void events.push(`raft: ${id} ${ok ? 'has it' : 'failed'}`),
    },
    state: {
      sendSnapshot: async (_message, hooks) => {
        hooks.onIndex(70);
        await ends(hooks);
      },
    },
    retention: {
      keep: (id, index) => void events.push(`keep for ${id} from ${index}`),
      arrived: (id) => void events.push(`arrived at ${id}`),
      release: (id) => void events.push(`release ${id}`),
    },
  });
  return { clock, events, raft, sender };
}

test('retains the log from the snapshot index and reports that index to Raft', async () => {
  const { events, sender } = start(() => Promise.resolve());
  await sender.send(message);
  expect(events).toEqual(['keep for 2 from 70', 'raft: 2 at 70', 'arrived at 2', 'raft: 2 has it']);
});

test('retries a failed snapshot with exponential backoff up to 10 s', async () => {
  const { clock, events, sender } = start(() => Promise.reject(new Error('busy')));
  const pausesMs: number[] = [];
  for (let i = 0; i < 7; i++) {
    await sender.send(message);
    const fromMs = clock.nowMs();
    while (!events.includes('raft: 2 failed')) clock.advance(100);
    pausesMs.push(clock.nowMs() - fromMs);
    expect(events.splice(0)).toEqual(['keep for 2 from 70', 'raft: 2 at 70', 'release 2', 'raft: 2 failed']);
  }
  expect(pausesMs).toEqual([500, 1_000, 2_000, 4_000, 8_000, 10_000, 10_000]);
});

test('a deposed leader cancels its snapshot transfer and does not report it in a later term', async () => {
  const { clock, events, raft, sender } = start(async ({ isWanted }) => {
    expect(isWanted()).toBe(true);
    raft.term = 6;
    expect(isWanted()).toBe(false);
    throw new Error('the leader changed');
  });
  await sender.send(message);
  clock.advance(20_000);
  expect(events).toEqual(['keep for 2 from 70', 'raft: 2 at 70', 'release 2']);
});
