import type { ConfState, Message } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { emptyConfState } from './storage.ts';
import { acknowledge, elect, message, nodeWith, processReady, settle, storageWith } from './testing/builders.ts';
import { ConfChangeType, emptyBytes, MessageType, messageTypeName } from './types.ts';

const three = [1n, 2n, 3n];
const five = [...three, 4n, 5n];

/** Returns member 1 as the leader of term 2. Its first entry has index 11. */
function leaderOf(configuration: Partial<ConfState>, { hasCommitted = true } = {}) {
  const storage = storageWith([]);
  const confState = { ...emptyConfState(), ...configuration };
  storage.setConfState(confState);
  const node = nodeWith({ storage });
  const followers = [...new Set([...confState.voters, ...confState.votersOutgoing])].filter((id) => id !== 1n);
  elect(node, storage, followers);
  if (hasCommitted) for (const id of followers) acknowledge(node, id, 11);
  settle(node, storage);
  let round = emptyBytes;

  /** Returns the heartbeats and responses that are ready, such as `HEARTBEAT 2` or `read at 11`. */
  function output(): string[] {
    const { messages, readStates } = processReady(node, storage);
    round = messages.findLast(({ type }) => type === MessageType.MSG_HEARTBEAT)?.context ?? round;
    const sent = messages.filter(({ type }) => type !== MessageType.MSG_APP).map(summary);
    return [...sent, ...readStates.map(({ index }) => `read at ${index}`)];
  }

  const after = (_input: unknown): string[] => output();
  return {
    node,
    output,
    read: () => after(node.readIndex(Buffer.from('own'))),
    forward: (from: bigint, logTerm = 2) =>
      after(node.step(message(MessageType.MSG_READ_INDEX, 1n, { from, logTerm }))),
    confirm: (from: bigint) =>
      after(node.step(message(MessageType.MSG_HEARTBEAT_RESP, 1n, { from, term: 2, context: round }))),
  };
}

function summary({ type, to, index }: Message): string {
  return `${messageTypeName(type).slice('MSG_'.length)} ${to}${index > 0 ? ` at ${index}` : ''}`;
}

const heartbeats = (...ids: number[]): string[] => ids.map((id) => `HEARTBEAT ${id}`);

describe('a forwarded read', () => {
  test.each<[string, Partial<ConfState>]>([
    ['two voters', { voters: [1n, 2n] }],
    ['three voters and a learner', { voters: three, learners: [4n] }],
    ['both halves of a joint configuration', { voters: three, votersOutgoing: [1n, 2n, 4n] }],
  ])('needs no heartbeat if its sender and the leader are a quorum of %s', (_, configuration) => {
    expect(leaderOf(configuration).forward(2n)).toEqual(['READ_INDEX_RESP 2 at 11']);
  });

  test.each<[string, Partial<ConfState>, bigint, number[]]>([
    ['one of four voters', { voters: [...three, 4n] }, 2n, [2, 3, 4]],
    ['one of five voters', { voters: five }, 2n, [2, 3, 4, 5]],
    ['a learner', { voters: three, learners: [4n] }, 4n, [2, 3, 4]],
    ['a removed member that still considers itself a voter', { voters: three }, 4n, [2, 3]],
    ['only an incoming voter', { voters: three, votersOutgoing: [1n, 3n, 4n] }, 2n, [2, 3, 4]],
    ['only an outgoing voter', { voters: three, votersOutgoing: [1n, 3n, 4n] }, 4n, [2, 3, 4]],
  ])('needs heartbeats if its sender is %s', (_, configuration, from, asked) => {
    expect(leaderOf(configuration).forward(from)).toEqual(heartbeats(...asked));
  });

  test.each([0, 1, 3])('needs heartbeats in term 2 if it carries the term %i', (term) => {
    const leader = leaderOf({ voters: three });
    expect([leader.forward(2n, term), leader.confirm(3n)]).toEqual([heartbeats(2, 3), ['READ_INDEX_RESP 2 at 11']]);
  });

  test('waits for the first commit of the term', () => {
    const leader = leaderOf({ voters: three }, { hasCommitted: false });
    expect(leader.forward(2n)).toEqual([]);
    acknowledge(leader.node, 3n, 11);
    expect(leader.output()).toEqual(['READ_INDEX_RESP 2 at 11']);
  });

  test('confirms no other read, which may have arrived after it was sent', () => {
    const leader = leaderOf({ voters: three });
    leader.read();
    expect([leader.forward(2n), leader.confirm(2n)]).toEqual([['READ_INDEX_RESP 2 at 11'], ['read at 11']]);
  });

  test('is served during a leadership transfer until the leader votes for its successor', () => {
    const leader = leaderOf({ voters: three });
    leader.node.transferLeader(3n);
    expect(leader.forward(2n)).toEqual(['TIMEOUT_NOW 3', 'READ_INDEX_RESP 2 at 11']);
    const context = Buffer.from('CampaignTransfer');
    leader.node.step(message(MessageType.MSG_VOTE, 1n, { from: 3n, term: 3, logTerm: 2, index: 11, context }));
    expect(leader.forward(2n)).toEqual(['VOTE_RESP 3']);
  });

  test('carries the term of its origin, not that of a member that relays it', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 3n, term: 7 }));
    settle(node, storage);
    node.readIndex(Buffer.from('own'));
    node.step(message(MessageType.MSG_READ_INDEX, 1n, { from: 2n, logTerm: 5 }));
    expect(settle(node, storage)).toMatchObject([
      { from: 1n, to: 3n, term: 0, logTerm: 7 },
      { from: 2n, to: 3n, term: 0, logTerm: 5 },
    ]);
  });
});

describe('a leader', () => {
  function leaderWithFastest(id: bigint) {
    const leader = leaderOf({ voters: three });
    leader.read();
    leader.confirm(id);
    return leader;
  }

  test('asks only the voters that confirmed first', () => {
    const leader = leaderOf({ voters: five, learners: [6n] });
    expect(leader.read()).toEqual(heartbeats(2, 3, 4, 5, 6));
    expect([6n, 5n, 3n, 2n].map(leader.confirm)).toEqual([[], [], ['read at 11'], []]);
    expect([leader.read(), leader.confirm(3n), leader.confirm(5n)]).toEqual([heartbeats(3, 5), [], ['read at 11']]);
  });

  test('asks all members when it hedges, and then the one that responded', () => {
    const leader = leaderWithFastest(2n);
    expect(leader.read()).toEqual(heartbeats(2));
    leader.node.hedgeRead(leader.node.unhedgedRound);
    expect([leader.output(), leader.node.unhedgedRound]).toEqual([heartbeats(2, 3), 0]);
    expect([leader.confirm(3n), leader.read()]).toEqual([['read at 11'], heartbeats(3)]);
  });

  test('does not hedge a round that is confirmed', () => {
    const leader = leaderWithFastest(2n);
    leader.read();
    const round = leader.node.unhedgedRound;
    leader.confirm(2n);
    leader.read();
    leader.node.hedgeRead(round);
    expect(leader.output()).toEqual([]);
  });

  test('chooses the quorum again after each periodic heartbeat', () => {
    const leader = leaderWithFastest(2n);
    leader.node.tick();
    leader.output();
    expect([leader.read(), leader.confirm(3n), leader.read()]).toEqual([
      heartbeats(2, 3),
      ['read at 11'],
      heartbeats(3),
    ]);
  });

  test('asks all members once a configuration change has made its quorum too small', () => {
    const leader = leaderWithFastest(2n);
    const changes = [{ type: ConfChangeType.CONF_CHANGE_ADD_NODE, nodeId: 4n }];
    leader.node.applyConfChange({ transition: 0, changes, context: emptyBytes }, 12);
    expect(leader.read()).toEqual(heartbeats(2, 3, 4));
  });
});

describe('a leader is its own quorum', () => {
  test.each<[string, Partial<ConfState>, boolean]>([
    ['as the only member', { voters: [1n] }, true],
    ['with learners', { voters: [1n], learners: [2n, 3n] }, true],
    ['not with a second voter', { voters: [1n, 2n] }, false],
    ['not with outgoing voters', { voters: [1n], votersOutgoing: [1n, 2n] }, false],
  ])('%s', (_, configuration, expected) => {
    const { node, read } = leaderOf(configuration);
    expect([node.isOwnQuorum, read().includes('read at 11')]).toEqual([expected, expected]);
  });

  test('only after the first commit of its term', () => {
    const storage = storageWith([]);
    storage.setConfState({ ...emptyConfState(), voters: [1n] });
    const node = nodeWith({ storage });
    const states = new Set([`${node.hasLeader} ${node.isOwnQuorum}`]);
    for (node.campaign(); node.hasReady(); processReady(node, storage))
      states.add(`${node.hasLeader} ${node.isOwnQuorum}`);
    states.add(`${node.hasLeader} ${node.isOwnQuorum}`);
    expect([...states]).toEqual(['false false', 'true false', 'true true']);
  });
});
