import { ManualClock } from '@quorate/base/testing';
import { Entry, Message, MessageType } from '@quorate/proto';
import { expect, test } from 'vitest';
import { CommitUpdates, holdMs, streakMin } from './commit-updates.ts';

function member() {
  const clock = new ManualClock();
  const state = { committedIndex: 0, hasWaiters: false };
  const sent: Message[] = [];
  const send = (messages: readonly Message[]): void => void sent.push(...messages);
  const updates = new CommitUpdates({ clock, rawNode: state, hasWaiters: () => state.hasWaiters, send });
  const sends = (...messages: Message[]): Message[] => {
    updates.send(messages);
    return sent.splice(0);
  };
  return { clock, state, updates, sent, sends };
}

const ack = (index: number, fields: Partial<Message> = {}): Message =>
  Message.create({ type: MessageType.MSG_APP_RESP, from: 2n, to: 1n, term: 1, index, ...fields });
const update = (commit: number, fields: Partial<Message> = {}): Message =>
  Message.create({ type: MessageType.MSG_APP, from: 1n, to: 2n, term: 1, index: commit, commit, ...fields });

/** Returns the acknowledgment that a follower sends. */
function ackOfFollower(hasWaiters: boolean): Message {
  const follower = member();
  follower.state.hasWaiters = hasWaiters;
  return follower.sends(ack(1))[0]!;
}

/** A leader that is holding `update(100)` for member 2. */
function holdingLeader() {
  const leader = member();
  leader.clock.advance(1_000);
  leader.updates.received(ackOfFollower(false));
  for (let i = 0; i < streakMin; i++) expect(leader.sends(update(i))).toEqual([update(i)]);
  expect(leader.sends(update(100))).toEqual([]);
  return leader;
}

test('a follower drops one duplicate acknowledgment of committed entries, and responds to retries', () => {
  const { state, sends } = member();
  expect(sends(ack(5), ack(5))).toHaveLength(2);
  state.committedIndex = 5;
  expect([sends(ack(5)), sends(ack(5)), sends(ack(5))].map(({ length }) => length)).toEqual([0, 1, 1]);
});

test('a follower always sends rejections and the first acknowledgment of a term or index', () => {
  const { state, sends } = member();
  state.committedIndex = 9;
  expect(sends(ack(5), ack(5, { reject: true }), ack(5, { term: 2 }), ack(6, { term: 2 }))).toHaveLength(4);
});

test('the next append replaces a held update', () => {
  const { clock, sends, sent } = holdingLeader();
  const append = update(100, { entries: [Entry.create({ index: 101, term: 1 })] });
  expect(sends(append)).toEqual([append]);
  clock.advance(holdMs);
  expect(sent).toEqual([]);
});

test('the last update of a streak is sent when the timer fires', () => {
  const { clock, sends, sent } = holdingLeader();
  clock.advance(holdMs - 1);
  expect(sends(update(101))).toEqual([]);
  clock.advance(1);
  expect(sent).toEqual([update(101)]);
});

test.each(['MSG_HEARTBEAT', 'MSG_READ_INDEX_RESP', 'MSG_TIMEOUT_NOW'] as const)('%s follows a held update', (type) => {
  const message = Message.create({ type: MessageType[type], to: 2n });
  expect(holdingLeader().sends(message)).toEqual([update(100), message]);
});

test.each([
  ['forwards a write', Message.create({ type: MessageType.MSG_PROP, from: 2n })],
  ['reports waiting clients', ackOfFollower(true)],
  ['sends no hint', ack(1)],
])('a follower that %s gets every update immediately', (_, message) => {
  const { updates, sends, sent } = holdingLeader();
  updates.received(message);
  expect(sent.splice(0)).toEqual([update(100)]);
  for (let i = 101; i < 101 + 2 * streakMin; i++) expect(sends(update(i))).toEqual([update(i)]);
});

test('holds nothing after a pause in the writes, and sends nothing once stopped', () => {
  const paused = holdingLeader();
  paused.clock.advance(holdMs + 1);
  expect(paused.sends(update(101))).toEqual([update(100), update(101)]);

  const stopped = holdingLeader();
  stopped.updates.stop();
  stopped.clock.advance(holdMs);
  expect(stopped.sent).toEqual([]);
});
