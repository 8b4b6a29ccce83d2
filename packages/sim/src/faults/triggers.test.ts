import { SeededRandom } from '@quorate/base';
import {
  ConfChange,
  ConfChangeType,
  Entry,
  EntryType,
  InternalRaftRequest,
  LeaseGrantRequest,
  Message,
  MessageType,
  PutRequest,
} from '@quorate/proto';
import { expect, test } from 'vitest';
import { diskFaults } from './disk-faults.ts';
import { planReactions } from './plan.ts';
import { rareTriggers, TriggerDetector } from './triggers.ts';

const grant = {
  data: InternalRaftRequest.encode(InternalRaftRequest.create({ leaseGrant: LeaseGrantRequest.create() })),
};
const put = { data: InternalRaftRequest.encode(InternalRaftRequest.create({ put: PutRequest.create() })) };
const removal = {
  type: EntryType.ENTRY_CONF_CHANGE,
  data: ConfChange.encode(ConfChange.create({ type: ConfChangeType.CONF_CHANGE_REMOVE_NODE })),
};

function append(term: number, firstIndex: number, ...contents: readonly Partial<Entry>[]): Message {
  const entries = contents.map((content, i) => Entry.create({ ...content, term, index: firstIndex + i }));
  return Message.create({ type: MessageType.MSG_APP, entries });
}

test('a message fires its type and the kinds of its rare entries', () => {
  const detector = new TriggerDetector();
  expect(detector.triggersOf(Message.create({ type: MessageType.MSG_SNAP }))).toEqual(['MSG_SNAP']);
  expect(detector.triggersOf(append(2, 5, {}, put, grant, removal))).toEqual([
    'MSG_APP',
    'leaseGrant',
    'CONF_CHANGE_REMOVE_NODE',
  ]);
});

test('an entry fires only once, but its replacement from a later term fires again', () => {
  const detector = new TriggerDetector();
  const messages = [append(2, 5, grant), append(2, 5, grant), append(3, 5, grant), append(2, 6, grant)];
  expect(messages.map((message) => detector.triggersOf(message).includes('leaseGrant'))).toEqual([
    true,
    false,
    true,
    false,
  ]);
});

test('plans pair every rare event with every fault type', () => {
  const random = new SeededRandom(1);
  const plans = Array.from({ length: 100 }, () => planReactions(random, { types: diskFaults, durationMs: 1_000 }, 0));
  const pairs = new Set(plans.flat().map(({ trigger, type }) => `${trigger} ${type.name}`));
  expect(pairs.size).toBe(rareTriggers.length * diskFaults.length);
});
