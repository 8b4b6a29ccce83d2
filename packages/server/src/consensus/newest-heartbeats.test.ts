import { Message, MessageType } from '@quorate/proto';
import { expect, test } from 'vitest';
import { newestHeartbeats } from './newest-heartbeats.ts';

function message(type: number, commit: number, fields: Partial<Message> = {}): Message {
  return Message.create({ type, commit, from: 1n, term: 2, ...fields });
}

test("keeps only a leader's last queued heartbeat and preserves the order of other messages", () => {
  const { MSG_HEARTBEAT, MSG_APP, MSG_VOTE } = MessageType;
  const messages = [
    message(MSG_HEARTBEAT, 1, { from: 3n, term: 1 }),
    message(MSG_HEARTBEAT, 2),
    message(MSG_APP, 3),
    message(MSG_HEARTBEAT, 4),
    message(MSG_VOTE, 5, { from: 3n }),
    message(MSG_HEARTBEAT, 6),
    message(MSG_APP, 7),
  ];
  expect(newestHeartbeats(messages).map(({ commit }) => commit)).toEqual([1, 3, 5, 6, 7]);
});

test('returns the queue unchanged if it has at most one heartbeat', () => {
  const { MSG_HEARTBEAT, MSG_APP } = MessageType;
  for (const types of [[], [MSG_HEARTBEAT], [MSG_APP, MSG_APP], [MSG_APP, MSG_HEARTBEAT]]) {
    const messages = types.map((type) => message(type, 1));
    expect(newestHeartbeats(messages)).toBe(messages);
  }
});
