import type { MemberId } from '@quorate/base';
import { Message, MessageType } from '@quorate/proto';
import { expect, test } from 'vitest';
import { PeerEvents, type PeerEventsOptions } from './peer-events.ts';

test('accepts leader messages but not proposals from an unknown member, and ignores a removed member', () => {
  const received: string[] = [];
  const events = new PeerEvents({
    consensus: {
      node: {
        receive: (messages: Message[]) => received.push(...messages.map(({ from, type }) => `${type} of ${from}`)),
      },
    },
    admission: { isMember: (id: MemberId) => id === 1n, isRemoved: (id: MemberId) => id === 3n },
  } as unknown as PeerEventsOptions);
  const { MSG_APP, MSG_PROP } = MessageType;
  for (const from of [1n, 2n, 3n]) {
    events.receive([MSG_PROP, MSG_APP].map((type) => Message.create({ type, from, to: 4n })));
  }
  expect(received).toEqual([`${MSG_PROP} of 1`, `${MSG_APP} of 1`, `${MSG_APP} of 2`]);
});
