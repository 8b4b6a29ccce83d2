import { Entry, EntryType, Message, MessageType } from '@quorate/proto';
import type { RaftStatus } from '@quorate/raft';
import { expect, test } from 'vitest';
import { RaftChecker } from './raft-checker.ts';

type Step = Partial<Message>;

const { MSG_APP, MSG_APP_RESP, MSG_VOTE, MSG_VOTE_RESP } = MessageType;
const identityOf = (memberId: bigint) => ({ clusterId: 1n, memberId, incarnation: memberId });
const vote = (from: bigint, to: bigint, term: number): Step => ({ type: MSG_VOTE_RESP, from, to, term });
const append = (from: bigint, term: number, rest: Step): Step => ({ type: MSG_APP, from, to: 2n, term, ...rest });
const ack = (from: bigint, index: number): Step => ({ type: MSG_APP_RESP, from, to: 1n, term: 2, index });
const change = (index: number): Entry => Entry.create({ type: EntryType.ENTRY_CONF_CHANGE, term: 2, index });

/** Member 1 leads term 2 from index 6 on. */
const elected = [vote(2n, 1n, 2), append(1n, 2, { index: 5, logTerm: 1, commit: 3 })];
const committed = [...elected, ack(2n, 6), append(1n, 2, { commit: 6 })];

function run(steps: readonly Step[], preVote = false): { checker: RaftChecker; violations: string[] } {
  const checker = new RaftChecker({
    initialVoters: [1n, 2n, 3n],
    preVote,
    nameOf: (id) => `m${id}`,
    onLeader: () => {},
  });
  const violations = steps.flatMap((step) => checker.sent(identityOf(step.from!), Message.create(step)) ?? []);
  return { checker, violations };
}

test('accepts a correct change of leader', () => {
  const request = { type: MSG_VOTE, from: 2n, to: 3n, term: 3, index: 6, logTerm: 2 };
  expect(run([...committed, request, vote(3n, 2n, 3), append(2n, 3, { index: 6, logTerm: 2 })]).violations).toEqual([]);
});

test.each<[string, Step[]]>([
  ['two leaders in term 2: m1 and m3', [...elected, append(3n, 2, {})]],
  ['m2 voted twice in term 2', [...elected, vote(2n, 3n, 2)]],
  ['m3 leads term 3 without a quorum of votes', [append(3n, 3, {})]],
  ['m1 committed index 6 without a quorum', [...elected, append(1n, 2, { commit: 6 })]],
  ['m1 committed index 5 before an entry of its term 2', [...elected, ack(2n, 5), append(1n, 2, { commit: 5 })]],
  [
    'm3 leads term 3 without committed index 6 of term 2',
    [...committed, vote(2n, 3n, 3), append(3n, 3, { index: 5, logTerm: 1 })],
  ],
  [
    'm2 voted in term 3 for m3, whose log is behind its own',
    [...committed, { type: MSG_VOTE, from: 3n, to: 2n, term: 3, index: 9, logTerm: 1 }, vote(2n, 3n, 3)],
  ],
  ['m2 leads term 2, in which it voted for another member', [vote(2n, 1n, 2), vote(3n, 2n, 2), append(2n, 2, {})]],
  ['m2 raised its term to 8 without an election', [{ type: MessageType.MSG_PRE_VOTE, from: 2n, to: 3n, term: 9 }]],
  [
    'm1 has two uncommitted membership changes',
    [...elected, append(1n, 2, { commit: 3, entries: [6, 7].map(change) })],
  ],
])('reports that %s', (violation, steps) => {
  expect(run(steps).violations).toEqual([violation]);
});

test('requires a pre-vote or a leadership transfer before a campaign', () => {
  const campaign = { type: MSG_VOTE, from: 2n, to: 3n, term: 3 };
  const granted = { type: MessageType.MSG_PRE_VOTE_RESP, from: 3n, to: 2n, term: 3 };
  const transfer = { type: MessageType.MSG_TIMEOUT_NOW, from: 1n, to: 2n, term: 2 };
  expect([[], [granted], [transfer]].map((before) => run([...before, campaign], true).violations)).toEqual([
    ['m2 campaigned in term 3 without a pre-vote'],
    [],
    [],
  ]);
});

test.each<[bigint, Partial<RaftStatus>, string | undefined]>([
  [2n, {}, undefined],
  [2n, { term: 1 }, 'm2 restarted in term 1 after responding in term 2'],
  [2n, { vote: 0n }, 'm2 forgot its vote in term 2'],
  [2n, { lastIndex: 5 }, 'm2 acknowledged index 6, but restarted with a log that ends at 5'],
  [1n, { lastIndex: 5 }, 'm1 acknowledged index 6, but restarted with a log that ends at 5'],
])('compares a restarted member with its promises (%#)', (id, lost, violation) => {
  const status = { term: 2, vote: 1n, lastIndex: 6, ...lost } as RaftStatus;
  expect(run(committed).checker.restarted(identityOf(id), status)).toBe(violation);
});

test.each([
  [6, 'the requester', undefined],
  [6, 'another follower', undefined],
  [6, 'an earlier heartbeat', 'm1 confirmed a read without a quorum in term 2'],
  [6, 'a response in transit', 'm1 confirmed a read without a quorum in term 2'],
  [6, 'a response to no heartbeat', 'm1 confirmed a read without a quorum in term 2'],
  [6, 'no follower', 'm1 confirmed a read without a quorum in term 2'],
  [5, 'another follower', 'm1 confirmed a read before the first commit of term 2'],
])('checks a read at index %i that %s confirms', (index, confirmer, violation) => {
  // A requester that has voted in a later term no longer confirms the leader.
  const { checker } = run(confirmer === 'the requester' ? committed : [...committed, vote(2n, 3n, 3)]);
  const message = (type: number, from: bigint, to: bigint): Message =>
    Message.create({ type, from, to, term: 2, index, context: Buffer.from('read') });
  const beat = () => checker.sent(identityOf(1n), message(MessageType.MSG_HEARTBEAT, 1n, 3n));
  if (confirmer === 'an earlier heartbeat') beat();
  checker.sent(identityOf(2n), message(MessageType.MSG_READ_INDEX, 2n, 1n));
  checker.delivered(identityOf(2n), message(MessageType.MSG_READ_INDEX, 2n, 1n));
  if (confirmer !== 'a response to no heartbeat') beat();
  if (confirmer !== 'the requester' && confirmer !== 'no follower') {
    const response = message(MessageType.MSG_HEARTBEAT_RESP, 3n, 1n);
    checker.sent(identityOf(3n), response);
    if (confirmer !== 'a response in transit') checker.delivered(identityOf(3n), response);
  }
  expect(checker.sent(identityOf(1n), message(MessageType.MSG_READ_INDEX_RESP, 1n, 2n))).toBe(violation);
});

test('reports two data directories that respond under one member ID', () => {
  const { checker } = run([]);
  const respond = (incarnation: bigint) =>
    checker.delivered({ ...identityOf(2n), incarnation }, Message.create(ack(2n, 6)));
  expect([2n, 2n, 3n].map(respond)).toEqual([undefined, undefined, 'two data directories responded as member 2']);
});
