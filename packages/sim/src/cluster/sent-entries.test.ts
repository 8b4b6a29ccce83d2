import { Message, MessageType } from '@quorate/proto';
import { entriesSizeBytes } from '@quorate/raft';
import { expect, test } from 'vitest';
import { checkSentBytes, SentEntries } from './sent-entries.ts';

const data = Buffer.alloc(100);
const size = entriesSizeBytes([{ type: 0, term: 1, index: 1, data }]);

function append(indexes: readonly number[], fields: Partial<Message> = {}): Message {
  const entries = indexes.map((index) => ({ type: 0, term: 1, index, data }));
  return Message.create({ type: MessageType.MSG_APP, from: 1n, to: 2n, term: 1, entries, ...fields });
}

test('allows an entry to be resent once after each disruption', () => {
  const sent = new SentEntries();
  sent.sent(append([1, 2]));
  sent.disturbed(2n);
  sent.sent(append([1, 2, 3]));
  sent.sent(append([3]));
  expect(sent.bytes.get(2n)).toEqual({ lacked: 3 * size, justified: 2 * size, repeated: size });
  sent.sent(append([3], { from: 3n, term: 2 }));
  expect(sent.bytes.get(2n)).toMatchObject({ justified: 3 * size, repeated: size });
});

test('allows one resend for a whole run of rejections', () => {
  const sent = new SentEntries();
  sent.sent(append([1]));
  for (let i = 0; i < 3; i++) {
    sent.delivered(Message.create({ type: MessageType.MSG_APP_RESP, from: 2n, to: 1n, reject: true }));
    sent.sent(append([1]));
  }
  expect(sent.bytes.get(2n)).toEqual({ lacked: size, justified: size, repeated: 2 * size });
});

test('allows one resend after a snapshot', () => {
  const sent = new SentEntries();
  sent.sent(append([6]));
  sent.sent(Message.create({ type: MessageType.MSG_SNAP, from: 1n, to: 2n, term: 1 }));
  sent.sent(append([6]));
  sent.sent(append([6]));
  expect(sent.bytes.get(2n)).toEqual({ lacked: size, justified: size, repeated: size });
});

test.each([
  { index: 5, term: 1, repeated: 0 },
  { index: 6, term: 1, repeated: size },
  { index: 5, term: 2, repeated: size },
])('allows a resend per rejection only of an entry that was accepted in that term: %o', ({ index, term, repeated }) => {
  const sent = new SentEntries();
  const response = { type: MessageType.MSG_APP_RESP, from: 2n, to: 1n };
  sent.delivered(Message.create({ ...response, term: 1, index: 5 }));
  sent.sent(append([7], { term }));
  for (let i = 0; i < 2; i++) {
    sent.delivered(Message.create({ ...response, term, index, reject: true }));
    sent.sent(append([7], { term }));
  }
  expect(sent.bytes.get(2n)).toMatchObject({ repeated });
});

test('reports a member that is sent more than twice what it is missing', () => {
  const sent = new SentEntries();
  sent.sent(append([1]));
  sent.sent(append([1]));
  expect(checkSentBytes(sent.bytes)).toEqual([]);
  sent.sent(append([1]));
  expect(checkSentBytes(sent.bytes)).toEqual([expect.stringMatching(/^2 was sent too many duplicate entries/)]);
});
