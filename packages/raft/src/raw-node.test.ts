import type { ConfChange, ConfChangeV2, ConfState, Message } from '@quorate/proto';
import { describe, expect, expectTypeOf, test } from 'vitest';
import { ProgressState } from './progress.ts';
import { RawNode } from './raw-node.ts';
import { emptyConfState, type MemoryStorage } from './storage.ts';
import {
  acknowledge,
  earliest,
  elect,
  entriesOf,
  entry,
  message,
  nodeWith,
  processReady,
  save,
  settle,
  storageWith,
} from './testing/builders.ts';
import { parseChanges, textCodec } from './testing/conf-change-text.ts';
import {
  type ConfChangeCodec,
  ConfChangeTransition,
  ConfChangeType,
  EntryType,
  emptyBytes,
  entryOverheadBytes,
  localAppendThread,
  localApplyThread,
  MessageType,
  Role,
} from './types.ts';

type ProtoCodec = typeof import('@quorate/proto')['ConfChange'];
type ProtoCodecV2 = typeof import('@quorate/proto')['ConfChangeV2'];

const three = [1n, 2n, 3n];

function ofType(messages: readonly Message[], type: number): Message[] {
  return messages.filter((each) => each.type === type);
}

/**
 * Returns the leader of a three-member cluster with its first entry (index 11, term 2) committed.
 */
function leader(config: Parameters<typeof nodeWith>[0] = { storage: storageWith(three) }): {
  node: RawNode;
  storage: MemoryStorage;
} {
  const node = nodeWith(config);
  elect(node, config.storage, [2n]);
  acknowledge(node, 2n, 11);
  acknowledge(node, 3n, 11);
  settle(node, config.storage);
  return { node, storage: config.storage };
}

describe('views', () => {
  test('a new node has no leader, and a single voter wins its campaign', () => {
    const storage = storageWith([1n]);
    const node = nodeWith({ storage });
    expect([node.hasReady(), node.hasLeader, node.role, node.committedIndex]).toEqual([
      false,
      false,
      Role.follower,
      10,
    ]);
    node.campaign();
    settle(node, storage);
    expect([node.leader, node.hasLeader, node.term, node.lastIndex, node.committedIndex]).toEqual([
      1n,
      true,
      2,
      11,
      11,
    ]);
  });

  test('only the leader reports progress', () => {
    const { node } = leader();
    expect(node.progress(2n)).toMatchObject({ match: 11, next: 12 });
    expect(node.progress(9n)).toBeUndefined();
    expect([...node.status().progress.keys()]).toEqual(three);
    const follower = nodeWith({ storage: storageWith(three) });
    expect(follower.progress(2n)).toBeUndefined();
    expect(follower.status().progress.size).toBe(0);
  });

  test('works with the protobuf codecs', () => {
    expectTypeOf<ProtoCodec>().toExtend<ConfChangeCodec['v1']>();
    expectTypeOf<ProtoCodecV2>().toExtend<ConfChangeCodec['v2']>();
    expectTypeOf<ReturnType<ConfChangeCodec['v1']['decode']>>().toEqualTypeOf<ConfChange>();
    expectTypeOf<ReturnType<ConfChangeCodec['v2']['decode']>>().toEqualTypeOf<ConfChangeV2>();
  });
});

describe('messages addressed to another member', () => {
  test('are ignored without side effects', () => {
    const { node } = leader();
    const append = message(MessageType.MSG_APP, 2n, { from: 3n, term: 9 });
    expect(node.step(append)).toBe('wrongTarget');
    expect([node.term, node.role]).toEqual([2, Role.leader]);
  });

  test('rejects local message types from peers', () => {
    const { node } = leader();
    for (const type of [MessageType.MSG_HUP, MessageType.MSG_CHECK_QUORUM, MessageType.MSG_STORAGE_APPEND_RESP]) {
      expect(node.step(message(type, 1n, { from: 2n }))).toBe('localOnly');
    }
  });

  test('rejects peer messages without a term', () => {
    const { node } = leader();
    expect(node.step(message(MessageType.MSG_APP, 1n, { from: 2n }))).toBe('localOnly');
    expect(node.step(message(MessageType.MSG_HEARTBEAT_RESP, 1n, { from: 2n }))).toBe('localOnly');
    const proposal = message(MessageType.MSG_PROP, 1n, { from: 2n, entries: [entry(0, 0, 'x')] });
    expect(node.step(proposal)).toBe('taken');
  });

  test('rejects responses from non-members but handles their vote requests', () => {
    const { node, storage } = leader({ storage: storageWith(three), checkQuorum: false });
    const nonMember = { from: 9n, term: 2 };
    expect(node.step(message(MessageType.MSG_APP_RESP, 1n, nonMember))).toBe('unknownPeer');
    const request = message(MessageType.MSG_VOTE, 1n, { from: 9n, term: 3, index: 99, logTerm: 3 });
    expect(node.step(request)).toBe('taken');
    expect(settle(node, storage)).toMatchObject([{ type: MessageType.MSG_VOTE_RESP, to: 9n, reject: false }]);
  });

  test('ignores unknown message types', () => {
    const { node } = leader();
    expect(node.step(message(99, 1n, { from: 2n, term: 2 }))).toBe('taken');
    expect(node.hasReady()).toBe(false);
  });

  test('a second leader in one term violates an invariant', () => {
    const node = nodeWith({ storage: storageWith(three) });
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 2 }));
    const impostor = message(MessageType.MSG_HEARTBEAT, 1n, { from: 3n, term: 2 });
    expect(() => node.step(impostor)).toThrow('two leaders');
  });
});

describe('proposals', () => {
  test('are dropped without a leader', () => {
    const node = nodeWith({ storage: storageWith(three) });
    expect(node.propose(Buffer.from('x'))).toBe(false);
    expect(node.proposeBatch([Buffer.from('x')])).toBe(false);
    expect(node.readIndex(Buffer.from('r'))).toBe(false);
    expect(node.transferLeader(2n)).toBe(false);
    node.campaign();
    expect(node.propose(Buffer.from('x'))).toBe(false);
    expect(node.readIndex(Buffer.from('r'))).toBe(false);
  });

  test('on a follower are forwarded as one message', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 2 }));
    settle(node, storage);
    expect(node.proposeBatch([Buffer.from('a'), Buffer.from('b')])).toBe(true);
    const [forwarded] = settle(node, storage);
    expect(forwarded).toMatchObject({ type: MessageType.MSG_PROP, to: 2n, from: 1n, term: 0 });
    expect(forwarded?.entries.map((each) => each.data.toString())).toEqual(['a', 'b']);
  });

  test('on a follower are split into ordered messages when they exceed the size limit', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage, maxSizePerMsg: 2 * (entryOverheadBytes + 1) });
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 2 }));
    settle(node, storage);
    expect(node.proposeBatch(['a', 'b', 'c', 'd', 'e'].map((data) => Buffer.from(data)))).toBe(true);
    const forwarded = ofType(settle(node, storage), MessageType.MSG_PROP);
    expect(forwarded.map(({ entries }) => entries.map(({ data }) => data.toString()).join(''))).toEqual([
      'ab',
      'cd',
      'e',
    ]);
  });

  test('in a batch produce one append per follower and share their buffers', () => {
    const { node } = leader();
    const datas = Array.from({ length: 1000 }, (_, i) => Buffer.from(`p${i}`));
    expect(node.proposeBatch(datas)).toBe(true);
    const ready = node.ready();
    expect(ready.entries.length).toBe(1000);
    expect(ready.messages.map((each) => [each.to, each.entries.length])).toEqual([
      [2n, 1000],
      [3n, 1000],
    ]);
    expect(ready.entries[7]?.data).toBe(datas[7]);
    expect(ready.messages[0]?.entries[7]).toBe(ready.entries[7]);
  });

  test('above the message size limit are sent as several pipelined appends', () => {
    const size = 10 + entryOverheadBytes;
    const { node } = leader({ storage: storageWith(three), maxSizePerMsg: 4 * size, maxInflightMsgs: 3 });
    node.proposeBatch(Array.from({ length: 20 }, () => Buffer.alloc(10)));
    const { messages } = node.ready();
    const toSecond = messages.filter((each) => each.to === 2n);
    expect(toSecond.map((each) => [each.index, each.entries.length])).toEqual([
      [11, 4],
      [15, 4],
      [19, 4],
    ]);
    expect(node.progress(2n)).toMatchObject({ inflight: 3, inflightFull: true, paused: true, inflightBytes: 120 });
  });

  test('respect the in-flight byte limit', () => {
    const { node, storage } = leader({ storage: storageWith(three), maxSizePerMsg: 100, maxInflightBytes: 100 });
    node.propose(Buffer.alloc(90));
    node.propose(Buffer.alloc(20));
    node.propose(Buffer.alloc(20));
    expect(ofType(settle(node, storage), MessageType.MSG_APP).filter((each) => each.to === 2n).length).toBe(2);
    acknowledge(node, 2n, 12);
    const [next] = ofType(settle(node, storage), MessageType.MSG_APP).filter((each) => each.to === 2n);
    expect(next).toMatchObject({ index: 13 });
  });

  test('an empty batch is a no-op, and a message without entries is dropped', () => {
    const { node } = leader();
    expect(node.proposeBatch([])).toBe(true);
    expect(node.step(message(MessageType.MSG_PROP, 1n, { from: 2n }))).toBe('dropped');
    expect(node.hasReady()).toBe(false);
  });

  test('above the uncommitted size limit are dropped as a whole until entries are applied', () => {
    const { node, storage } = leader({ storage: storageWith(three), maxUncommittedEntriesSize: 10 });
    expect(node.propose(Buffer.alloc(8))).toBe(true);
    expect(node.proposeBatch([Buffer.alloc(1), Buffer.alloc(2)])).toBe(false);
    expect(node.lastIndex).toBe(12);
    settle(node, storage);
    acknowledge(node, 2n, 12);
    settle(node, storage);
    expect(node.status().uncommittedBytes).toBe(0);
    expect(node.proposeBatch([Buffer.alloc(1), Buffer.alloc(2)])).toBe(true);
  });
});

describe('synchronous writes', () => {
  test('a leader counts its own copy only once it is saved', () => {
    const storage = storageWith([1n]);
    const node = nodeWith({ storage });
    elect(node, storage, []);
    node.propose(Buffer.from('x'));
    const ready = node.ready();
    expect([ready.entries.length, ready.committedEntries.length, node.committedIndex]).toEqual([1, 0, 11]);
    storage.append(ready.entries);
    node.advance();
    expect(node.committedIndex).toBe(12);
    expect(node.ready().committedEntries.map((each) => each.index)).toEqual([12]);
  });

  test('each Ready must be advanced exactly once before the next', () => {
    const { node } = leader();
    expect(() => node.advance()).toThrow('no Ready');
    node.propose(Buffer.from('x'));
    node.ready();
    expect(() => node.ready()).toThrow('not advanced');
  });

  test('input between ready() and advance() appears in the next Ready', () => {
    const { node, storage } = leader();
    node.propose(Buffer.from('x'));
    const first = node.ready();
    node.propose(Buffer.from('y'));
    storage.append(first.entries);
    node.advance();
    expect(first.entries.map((each) => each.index)).toEqual([12]);
    expect(node.ready().entries.map((each) => each.index)).toEqual([13]);
  });

  test('does not apply a self-acknowledgment from an earlier term to a later term', () => {
    const { node, storage } = leader();
    node.propose(Buffer.from('x'));
    const ready = node.ready();
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 9 }));
    storage.append(ready.entries);
    node.advance();
    expect([node.committedIndex, node.role]).toEqual([11, Role.follower]);
  });

  test('requires a sync only for entries, term and vote', () => {
    const { node, storage } = leader();
    node.propose(Buffer.from('x'));
    expect(processReady(node, storage).mustSync).toBe(true);
    acknowledge(node, 2n, 12);
    expect(processReady(node, storage)).toMatchObject({ mustSync: false, hardState: { commit: 12 } });
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 9 }));
    expect(processReady(node, storage)).toMatchObject({ mustSync: true, hardState: { term: 9 } });
  });
});

describe('asynchronous writes', () => {
  function follower(): { node: RawNode; storage: MemoryStorage } {
    const storage = storageWith(three);
    return { node: nodeWith({ storage, asyncStorageWrites: true }), storage };
  }

  function append(term: number, from: bigint, index: number, logTerm: number, terms: readonly number[]): Message {
    const entries = entriesOf(index + 1, terms);
    return message(MessageType.MSG_APP, 1n, { from, term, index, logTerm, entries });
  }

  function appendWork(node: RawNode): Message {
    const [work] = ofType(node.ready().messages, MessageType.MSG_STORAGE_APPEND);
    return work!;
  }

  test('attaches peer responses to the write they depend on, in write order', () => {
    const { node } = follower();
    node.step(append(2, 2n, 10, 1, [2]));
    const first = appendWork(node);
    node.step(append(2, 2n, 11, 2, [2]));
    const second = appendWork(node);
    expect(first).toMatchObject({ to: localAppendThread, from: 1n, term: 2 });
    expect(first.responses).toMatchObject([
      { type: MessageType.MSG_APP_RESP, to: 2n, index: 11 },
      { type: MessageType.MSG_STORAGE_APPEND_RESP, to: 1n, from: localAppendThread, index: 11, logTerm: 2, term: 2 },
    ]);
    expect(second.entries.map((each) => each.index)).toEqual([12]);
    expect(second.responses.at(-1)).toMatchObject({ index: 12 });
  });

  test('sends a vote only once it is durable', () => {
    const { node } = follower();
    node.step(message(MessageType.MSG_VOTE, 1n, { from: 2n, term: 2, index: 10, logTerm: 1 }));
    const { messages } = node.ready();
    expect(messages).toMatchObject([
      { to: localAppendThread, vote: 2n, responses: [{ type: MessageType.MSG_VOTE_RESP, to: 2n, reject: false }] },
    ]);
  });

  test('advance() throws', () => {
    const { node } = follower();
    expect(() => node.advance()).toThrow('no Ready');
  });

  test('committed entries wait until they are locally durable', () => {
    const { node, storage } = follower();
    node.step(append(2, 2n, 10, 1, [2]));
    const work = appendWork(node);
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 2, commit: 11 }));
    expect(ofType(node.ready().messages, MessageType.MSG_STORAGE_APPLY)).toEqual([]);
    save(work, storage);
    node.step(work.responses.at(-1)!);
    const [apply] = ofType(node.ready().messages, MessageType.MSG_STORAGE_APPLY);
    expect(apply?.entries.map((each) => each.index)).toEqual([11]);
    node.step(apply!.responses[0]!);
    expect([node.appliedIndex, apply?.to]).toEqual([11, localApplyThread]);
  });

  test('ignores a late acknowledgment of a write that later terms overwrote', () => {
    const { node, storage } = follower();
    // Term 2 writes entry 11, term 3 overwrites it, and the leader of term 4 restores the entry
    // from term 2. All three writes are in progress.
    node.step(append(2, 2n, 10, 1, [2]));
    const first = appendWork(node);
    node.step(append(3, 3n, 10, 1, [3]));
    const second = appendWork(node);
    node.step(append(4, 2n, 10, 1, [2]));
    const third = appendWork(node);
    expect([first, second, third].map((each) => each.entries.map(({ term, index }) => `${term}/${index}`))).toEqual([
      ['2/11'],
      ['3/11'],
      ['2/11'],
    ]);
    // The first write completes and its acknowledgment matches the log, but the write from term 3
    // has yet to overwrite it on disk.
    save(first, storage);
    node.step(first.responses.at(-1)!);
    expect(node.core.log.unstable.offset).toBe(11);
    save(second, storage);
    save(third, storage);
    node.step(third.responses.at(-1)!);
    node.step(second.responses.at(-1)!);
    expect(node.core.log.unstable.offset).toBe(12);
    expect(storage.term(11)).toBe(2);
  });

  test('reordered acknowledgments lead to the same state', () => {
    const { node, storage } = follower();
    node.step(append(2, 2n, 10, 1, [2]));
    const first = appendWork(node);
    node.step(append(2, 2n, 11, 2, [2, 2]));
    const second = appendWork(node);
    save(first, storage);
    save(second, storage);
    node.step(second.responses.at(-1)!);
    node.step(first.responses.at(-1)!);
    expect([node.core.log.unstable.offset, node.core.log.unstable.length]).toEqual([14, 0]);
  });

  test('applied entries may be acknowledged in any order', () => {
    const { node, storage } = follower();
    const applyWork = (index: number, logTerm: number): Message => {
      node.step({ ...append(2, 2n, index, logTerm, [2]), commit: index + 1 });
      const work = appendWork(node);
      save(work, storage);
      node.step(work.responses.at(-1)!);
      return ofType(node.ready().messages, MessageType.MSG_STORAGE_APPLY)[0]!;
    };
    const first = applyWork(10, 1);
    const second = applyWork(11, 2);
    node.step(second.responses[0]!);
    node.step(first.responses[0]!);
    expect([node.appliedIndex, node.core.log.applyingBytes]).toEqual([12, 0]);
  });

  test('a term change during a write requests a new acknowledgment', () => {
    const { node, storage } = follower();
    node.step(append(2, 2n, 10, 1, [2]));
    const first = appendWork(node);
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 3n, term: 3 }));
    const second = appendWork(node);
    save(first, storage);
    node.step(first.responses.at(-1)!);
    expect(node.core.log.unstable.length).toBe(1);
    expect(second.responses).toMatchObject([{ type: MessageType.MSG_STORAGE_APPEND_RESP, index: 11, term: 3 }]);
    save(second, storage);
    node.step(second.responses[0]!);
    expect(node.core.log.unstable.length).toBe(0);
  });

  test('skips configuration changes in entries that a snapshot superseded', () => {
    const { node, storage } = follower();
    const change = { ...entry(2, 11), type: EntryType.ENTRY_CONF_CHANGE, data: Buffer.from('v4') };
    node.step(
      message(MessageType.MSG_APP, 1n, { from: 2n, term: 2, index: 10, logTerm: 1, commit: 11, entries: [change] }),
    );
    const work = appendWork(node);
    save(work, storage);
    node.step(work.responses.at(-1)!);
    const [apply] = ofType(node.ready().messages, MessageType.MSG_STORAGE_APPLY);
    const confState = { ...emptyConfState(), voters: [1n, 2n] };
    const snapshot = { data: emptyBytes, metadata: { confState, index: 20, term: 2 } };
    node.step(message(MessageType.MSG_SNAP, 1n, { from: 2n, term: 2, snapshot }));
    const v4 = { id: 0, type: ConfChangeType.CONF_CHANGE_ADD_NODE, nodeId: 4n, context: emptyBytes };
    expect(node.applyConfChange(v4, 11)).toBeUndefined();
    node.step(apply!.responses[0]!);
    expect(node.confState().voters).toEqual([1n, 2n]);
  });
});

describe('configuration changes', () => {
  function change(text: string, transition = 0): ConfChangeV2 {
    return { transition, changes: parseChanges(text), context: emptyBytes };
  }

  function applied(node: RawNode, text: string, index: number): ConfState {
    return node.applyConfChange(change(text), index)!;
  }

  test('rejects a second change until the first is applied', () => {
    const { node, storage } = leader();
    expect(node.proposeConfChange(change('v4'))).toBe('taken');
    expect(node.proposeConfChange(change('v5'))).toBe('rejected');
    settle(node, storage);
    acknowledge(node, 2n, 13);
    const ready = node.ready();
    expect(ready.committedEntries.map((each) => each.type)).toEqual([
      EntryType.ENTRY_CONF_CHANGE_V2,
      EntryType.ENTRY_NORMAL,
    ]);
    expect(applied(node, 'v4', 12).voters).toEqual([1n, 2n, 3n, 4n]);
    node.advance();
    expect(node.proposeConfChange(change('v5'))).toBe('taken');
  });

  test('a new leader rejects changes until it has applied those already in its log', () => {
    const storage = storageWith(three);
    storage.append([{ ...entry(1, 11, 'v4'), type: EntryType.ENTRY_CONF_CHANGE }]);
    const node = nodeWith({ storage });
    elect(node, storage, [2n]);
    acknowledge(node, 2n, 12);
    expect(node.committedIndex).toBe(12);
    expect(node.proposeConfChange(change('v5'))).toBe('rejected');
    const ready = node.ready();
    node.applyConfChange(textCodec.v1.decode(ready.committedEntries[0]!.data), 11);
    storage.append(ready.entries);
    node.advance();
    expect(node.proposeConfChange(change('v5'))).toBe('taken');
  });

  test('a member with an unapplied change does not campaign', () => {
    const storage = storageWith(three);
    storage.append([{ ...entry(1, 11), type: EntryType.ENTRY_CONF_CHANGE }]);
    storage.setHardState({ term: 1, vote: 0n, commit: 11 });
    const node = nodeWith({ storage });
    node.campaign();
    expect([node.role, node.term]).toEqual([Role.follower, 1]);
  });

  test('a learner does not count toward the quorum', () => {
    const storage = storageWith([1n, 2n]);
    storage.setConfState({ ...emptyConfState(), voters: [1n, 2n], learners: [3n] });
    const node = nodeWith({ storage });
    elect(node, storage, [2n]);
    acknowledge(node, 3n, 11);
    expect(node.committedIndex).toBe(10);
    acknowledge(node, 2n, 11);
    expect(node.committedIndex).toBe(11);
  });

  test('rejects changes that are malformed or remove all voters', () => {
    const { node } = leader();
    const garbage = { ...entry(0, 0, '?'), type: EntryType.ENTRY_CONF_CHANGE_V2 };
    expect(node.step(message(MessageType.MSG_PROP, 1n, { from: 2n, entries: [garbage] }))).toBe('rejected');
    expect(node.proposeConfChange(change('r1 r2 r3'))).toBe('rejected');
    expect(node.proposeConfChange(change(''))).toBe('rejected');
    expect(node.proposeConfChange(change('v4'))).toBe('taken');
  });

  test('a dropped change does not block the next one', () => {
    const { node, storage } = leader({ storage: storageWith(three), maxUncommittedEntriesSize: 10 });
    node.propose(Buffer.alloc(10));
    expect(node.proposeConfChange(change('v4'))).toBe('dropped');
    settle(node, storage);
    acknowledge(node, 2n, 12);
    settle(node, storage);
    expect(node.proposeConfChange(change('v4'))).toBe('taken');
  });

  test('a change to member 0 is a no-op', () => {
    const { node } = leader();
    expect(applied(node, 'v0', 12).voters).toEqual(three);
  });

  test('a committed change that cannot be applied violates an invariant', () => {
    const { node } = leader();
    expect(() => applied(node, 'r1 r2', 12)).not.toThrow();
    expect(() => applied(node, 'v9', 12)).toThrow('cannot be applied');
  });

  test('removing a voter can immediately commit entries and confirm pending reads', () => {
    const { node, storage } = leader({ storage: storageWith([1n, 2n]) });
    node.propose(Buffer.from('x'));
    settle(node, storage);
    node.readIndex(Buffer.from('r'));
    settle(node, storage);
    applied(node, 'r2', 12);
    expect(node.committedIndex).toBe(12);
    expect(node.ready().readStates).toMatchObject([{ index: 11 }]);
  });

  test('leaves a joint configuration once, however many entries are applied in between', () => {
    const { node, storage } = leader({ storage: storageWith(three), maxCommittedSizePerReady: 1 });
    node.proposeConfChange(change('v4', ConfChangeTransition.CONF_CHANGE_TRANSITION_JOINT_IMPLICIT));
    node.proposeBatch([Buffer.from('x'), Buffer.from('y')]);
    for (let turn = 0; turn < 10; turn++) {
      for (const from of [2n, 3n]) acknowledge(node, from, node.lastIndex);
      while (node.hasReady()) {
        const ready = node.ready();
        storage.append(ready.entries);
        for (const each of ready.committedEntries) {
          if (each.type !== EntryType.ENTRY_NORMAL) node.applyConfChange(textCodec.v2.decode(each.data), each.index);
        }
        node.advance();
      }
    }
    expect(node.confState()).toMatchObject({ voters: [1n, 2n, 3n, 4n], votersOutgoing: [] });
    const log = storage.entries(12, storage.lastIndex() + 1, Number.POSITIVE_INFINITY);
    const { ENTRY_NORMAL, ENTRY_CONF_CHANGE_V2 } = EntryType;
    expect(log.map((each) => each.type)).toEqual([
      ENTRY_CONF_CHANGE_V2,
      ENTRY_NORMAL,
      ENTRY_NORMAL,
      ENTRY_CONF_CHANGE_V2,
    ]);
  });

  test('aborts a leadership transfer when its target is removed', () => {
    const { node, storage } = leader();
    node.propose(Buffer.from('x'));
    settle(node, storage);
    node.transferLeader(3n);
    expect(node.propose(Buffer.from('y'))).toBe(false);
    applied(node, 'r3', 12);
    expect(node.propose(Buffer.from('y'))).toBe(true);
  });

  test('infers on restart that a change is committed when a later one is in the log', () => {
    const storage = storageWith(three);
    const changeAt = (index: number, text: string) => ({
      ...entry(2, index, text),
      type: EntryType.ENTRY_CONF_CHANGE,
    });
    storage.append([changeAt(11, 'v4'), entry(2, 12), changeAt(13, 'v5')]);
    storage.setHardState({ term: 2, vote: 0n, commit: 10 });
    expect(nodeWith({ storage }).committedIndex).toBe(11);
  });
});

describe('restart', () => {
  test('resumes from the applied index even if the stored commit index lags', () => {
    const storage = storageWith(three);
    storage.append(entriesOf(11, [2, 2, 2]));
    storage.setHardState({ term: 2, vote: 3n, commit: 10 });
    const node = nodeWith({ storage, applied: 12 });
    expect([node.committedIndex, node.appliedIndex, node.term]).toEqual([12, 12, 2]);
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 2, commit: 13 }));
    expect(node.ready().committedEntries.map((each) => each.index)).toEqual([13]);
  });

  test('fails if the commit index is beyond the log, which means entries were lost', () => {
    const storage = storageWith(three);
    storage.setHardState({ term: 2, vote: 0n, commit: 15 });
    expect(() => nodeWith({ storage })).toThrow('beyond the last index');
  });

  test('preserves the vote of the current term', () => {
    const storage = storageWith(three);
    storage.setHardState({ term: 5, vote: 2n, commit: 10 });
    const node = nodeWith({ storage });
    const send = (from: bigint): boolean | undefined => {
      node.step(message(MessageType.MSG_VOTE, 1n, { from, term: 5, index: 99, logTerm: 5 }));
      return settle(node, storage)[0]?.reject;
    };
    expect([send(3n), send(2n)]).toEqual([true, false]);
  });
});

describe('reads', () => {
  test('a delayed response does not confirm a later read with the same context', () => {
    const { node, storage } = leader();
    const context = Buffer.from('same');
    const contextOfRound = (): Buffer => ofType(settle(node, storage), MessageType.MSG_HEARTBEAT)[0]!.context;
    const response = (from: bigint, to: Buffer): void => {
      node.step(message(MessageType.MSG_HEARTBEAT_RESP, 1n, { from, term: 2, context: to }));
    };
    node.readIndex(context);
    const first = contextOfRound();
    response(2n, first);
    expect(processReady(node, storage).readStates.length).toBe(1);
    node.readIndex(context);
    const second = contextOfRound();
    response(3n, first);
    expect(node.hasReady()).toBe(false);
    response(3n, second);
    expect(processReady(node, storage).readStates).toEqual([{ index: 11, requestContext: context }]);
  });

  test('a deposed leader drops its pending and partially confirmed reads', () => {
    const { node, storage } = leader();
    node.readIndex(Buffer.from('r'));
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 9 }));
    expect(node.status().pendingReads).toBe(0);
    expect(processReady(node, storage).readStates).toEqual([]);
    elect(node, storage, [2n]);
    node.readIndex(Buffer.from('early'));
    expect(node.status().pendingReads).toBe(1);
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 19 }));
    expect(node.status().pendingReads).toBe(0);
  });

  test('that waited for the first commit of a term share one round', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    elect(node, storage, [2n]);
    for (const name of ['a', 'b', 'c']) expect(node.readIndex(Buffer.from(name))).toBe(true);
    expect(settle(node, storage)).toEqual([]);
    acknowledge(node, 2n, 11);
    const heartbeats = ofType(settle(node, storage), MessageType.MSG_HEARTBEAT);
    expect(heartbeats.map((each) => each.to)).toEqual([2n, 3n]);
    node.step(message(MessageType.MSG_HEARTBEAT_RESP, 1n, { from: 3n, term: 2, context: heartbeats[0]!.context }));
    const states = processReady(node, storage).readStates;
    expect(states.map(({ requestContext, index }) => `${requestContext}@${index}`)).toEqual(['a@11', 'b@11', 'c@11']);
  });

  test('are bounded in number', () => {
    const { node } = leader();
    let accepted = 0;
    while (node.readIndex(Buffer.from('r'))) accepted++;
    expect(accepted).toBe(4096);
  });
});

describe('terms', () => {
  test('a candidate leads only once its own vote is durable, even if the others are a quorum', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage, preVote: false, firstEntryData: () => Buffer.from('run') });
    node.campaign();
    for (const from of [2n, 3n]) node.step(message(MessageType.MSG_VOTE_RESP, 1n, { from, term: 2 }));
    expect(node.role).toBe(Role.candidate);
    settle(node, storage);
    expect([node.role, node.entries(11, 12)[0]?.data.toString()]).toEqual([Role.leader, 'run']);
  });

  test('resets follower progress when the term changes', () => {
    const { node, storage } = leader();
    expect(node.progress(2n)).toMatchObject({ match: 11 });
    node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 9 }));
    settle(node, storage);
    elect(node, storage, [3n]);
    expect([...node.status().progress.values()].map(({ match }) => match)).toEqual([12, 0, 0]);
  });

  test("keeps probing after a follower's response to a message of an earlier term", () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    elect(node, storage, [2n]);
    acknowledge(node, 3n, 0);
    expect(settle(node, storage)).toEqual([]);
    expect(node.progress(3n)).toMatchObject({ state: ProgressState.probe, match: 0, next: 11 });
  });

  test('a deposed leader learns the new term from its followers and from members that cannot campaign', () => {
    const localResponses = (config: { preVote: boolean; checkQuorum: boolean; learner: boolean }): Message[] => {
      const { learner, ...rest } = config;
      const storage = storageWith([2n, 3n]);
      const ids = learner ? { voters: [2n, 3n], learners: [1n] } : { voters: [...three] };
      storage.setConfState({ ...emptyConfState(), ...ids });
      storage.setHardState({ term: 5, vote: 0n, commit: 10 });
      const node = nodeWith({ storage, ...rest });
      node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 4 }));
      return settle(node, storage);
    };
    const reported = [{ type: MessageType.MSG_APP_RESP, to: 2n, term: 5 }];
    expect(localResponses({ preVote: true, checkQuorum: false, learner: false })).toMatchObject(reported);
    expect(localResponses({ preVote: false, checkQuorum: true, learner: false })).toMatchObject(reported);
    expect(localResponses({ preVote: false, checkQuorum: false, learner: true })).toMatchObject(reported);
    // This member can campaign, and its peers will respond to its vote requests.
    expect(localResponses({ preVote: false, checkQuorum: false, learner: false })).toEqual([]);
  });

  test('sends the current term to a candidate with a lower term', () => {
    const storage = storageWith(three);
    storage.setHardState({ term: 5, vote: 0n, commit: 10 });
    const node = nodeWith({ storage });
    node.step(message(MessageType.MSG_VOTE, 1n, { from: 2n, term: 3, index: 99, logTerm: 3 }));
    node.step(message(MessageType.MSG_PRE_VOTE, 1n, { from: 2n, term: 3, index: 99, logTerm: 3 }));
    expect(settle(node, storage)).toMatchObject([
      { type: MessageType.MSG_VOTE_RESP, to: 2n, term: 5, reject: true },
      { type: MessageType.MSG_PRE_VOTE_RESP, to: 2n, term: 5, reject: true },
    ]);
  });

  test('grants a pre-vote without adopting its term', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    node.step(message(MessageType.MSG_PRE_VOTE, 1n, { from: 3n, term: 7, index: 10, logTerm: 1 }));
    expect(settle(node, storage)).toMatchObject([{ type: MessageType.MSG_PRE_VOTE_RESP, term: 7, reject: false }]);
    expect(node.term).toBe(1);
  });

  test('ignores a late pre-vote grant for a term that has already started', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    node.campaign();
    settle(node, storage);
    node.step(message(MessageType.MSG_PRE_VOTE_RESP, 1n, { from: 2n, term: node.term }));
    expect(node.role).toBe(Role.preCandidate);
    node.step(message(MessageType.MSG_PRE_VOTE_RESP, 1n, { from: 2n, term: node.term + 1 }));
    expect(node.role).toBe(Role.candidate);
  });
});

describe('time', () => {
  test('a leader steps down after an election timeout without quorum contact', () => {
    const { node, storage } = leader();
    for (let i = 0; i < 20; i++) node.tick();
    settle(node, storage);
    expect([node.role, node.leader, node.term]).toEqual([Role.follower, 0n, 2]);
  });

  test('a leader with quorum contact does not step down', () => {
    const { node, storage } = leader();
    for (let i = 0; i < 50; i++) {
      node.tick();
      settle(node, storage);
      node.step(message(MessageType.MSG_HEARTBEAT_RESP, 1n, { from: 2n, term: 2 }));
    }
    expect(node.role).toBe(Role.leader);
  });

  test('a follower campaigns one to two election timeouts after the last leader message', () => {
    const ticksUntilCampaign = (draw: number): number => {
      const node = new RawNode({
        id: 1n,
        storage: storageWith(three),
        random: { below: (bound) => Math.min(draw, bound - 1) },
        confChangeCodec: textCodec,
        applied: 10,
      });
      node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 2 }));
      let ticks = 0;
      while (node.role === Role.follower) {
        node.tick();
        ticks++;
      }
      return ticks;
    };
    expect([0, 4, 99].map(ticksUntilCampaign)).toEqual([10, 14, 19]);
  });

  test('a leader message or a granted vote resets the election timer', () => {
    const node = nodeWith({ storage: storageWith(three) });
    const ticksUntilCampaign = (): number => {
      let ticks = 0;
      for (; node.role === Role.follower; ticks++) node.tick();
      return ticks;
    };
    const heartbeat = (): void => {
      node.step(message(MessageType.MSG_HEARTBEAT, 1n, { from: 2n, term: 2 }));
    };
    heartbeat();
    for (let i = 0; i < 6; i++) node.tick();
    heartbeat();
    expect(ticksUntilCampaign()).toBe(10);
    // The first request raises the term and is rejected for its stale log. The second is granted.
    const request = (from: bigint, index: number): Message =>
      message(MessageType.MSG_VOTE, 1n, { from, term: 3, index, logTerm: 1 });
    node.step(request(2n, 5));
    for (let i = 0; i < 6; i++) node.tick();
    node.step(request(3n, 99));
    expect(ticksUntilCampaign()).toBe(10);
  });

  test('beat() sends heartbeats early on the leader and does nothing on other members', () => {
    const { node, storage } = leader();
    node.beat();
    expect(ofType(settle(node, storage), MessageType.MSG_HEARTBEAT).map(({ to }) => to)).toEqual([2n, 3n]);
    const follower = nodeWith({ storage: storageWith(three) });
    follower.beat();
    expect(follower.hasReady()).toBe(false);
  });

  test('a heartbeat never commits beyond the follower’s match index', () => {
    const { node, storage } = leader();
    node.propose(Buffer.from('x'));
    settle(node, storage);
    acknowledge(node, 2n, 12);
    settle(node, storage);
    node.beat();
    const heartbeats = ofType(settle(node, storage), MessageType.MSG_HEARTBEAT);
    expect(heartbeats.map(({ to, commit }) => [to, commit])).toEqual([
      [2n, 12],
      [3n, 11],
    ]);
  });

  test('a learner never campaigns', () => {
    const storage = storageWith([2n]);
    storage.setConfState({ ...emptyConfState(), voters: [2n], learners: [1n] });
    const node = nodeWith({ storage });
    for (let i = 0; i < 100; i++) node.tick();
    node.campaign();
    expect([node.role, node.learner, node.term]).toEqual([Role.follower, true, 1]);
  });

  test('a leadership transfer waits until the target has caught up', () => {
    const { node, storage } = leader();
    node.propose(Buffer.from('x'));
    node.propose(Buffer.from('y'));
    settle(node, storage);
    node.transferLeader(3n);
    acknowledge(node, 3n, 12);
    expect(ofType(settle(node, storage), MessageType.MSG_TIMEOUT_NOW)).toEqual([]);
    acknowledge(node, 3n, 13);
    expect(ofType(settle(node, storage), MessageType.MSG_TIMEOUT_NOW)).toMatchObject([{ to: 3n }]);
  });

  test('a leadership transfer does not keep a partitioned leader from stepping down', () => {
    const { node, storage } = leader();
    node.propose(Buffer.from('x'));
    for (let i = 0; i < 20; i++) {
      node.transferLeader(i % 2 === 0 ? 2n : 3n);
      node.tick();
      settle(node, storage);
    }
    expect(node.role).toBe(Role.follower);
  });

  test('timeouts depend only on the injected random source', () => {
    const node = new RawNode({
      id: 1n,
      storage: storageWith(three),
      random: earliest,
      confChangeCodec: textCodec,
      electionTicks: 7,
    });
    expect(node.core.randomizedElectionTicks).toBe(7);
  });
});

describe('a follower', () => {
  test('responds to an append below its commit index with that index, even if compacted', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    node.step(
      message(MessageType.MSG_APP, 1n, { from: 2n, term: 2, index: 3, logTerm: 1, entries: entriesOf(4, [1]) }),
    );
    expect(settle(node, storage)).toMatchObject([{ type: MessageType.MSG_APP_RESP, index: 10, reject: false }]);
  });

  test('keeps its log and commits up to a snapshot whose last entry it already has', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    const entries = entriesOf(11, [2, 2, 2]);
    node.step(message(MessageType.MSG_APP, 1n, { from: 2n, term: 2, index: 10, logTerm: 1, entries }));
    settle(node, storage);
    const confState = { ...emptyConfState(), voters: [...three] };
    const snapshot = { data: emptyBytes, metadata: { confState, index: 12, term: 2 } };
    node.step(message(MessageType.MSG_SNAP, 1n, { from: 2n, term: 2, snapshot }));
    const ready = processReady(node, storage);
    expect([ready.snapshot, node.committedIndex, node.lastIndex]).toEqual([undefined, 12, 13]);
    expect(ready.messages).toMatchObject([{ type: MessageType.MSG_APP_RESP, index: 12 }]);
  });
});

describe('snapshots', () => {
  function lagging(storage: MemoryStorage): { node: RawNode; storage: MemoryStorage } {
    const made = leader({ storage });
    made.node.propose(Buffer.from('x'));
    settle(made.node, storage);
    acknowledge(made.node, 2n, 12);
    settle(made.node, storage);
    storage.createSnapshot(12, { ...emptyConfState(), voters: [...three] }, Buffer.from('state'));
    storage.compact(12);
    made.node.reportUnreachable(3n);
    return made;
  }

  test('are sent once to a member that needs compacted entries', () => {
    const { node, storage } = lagging(storageWith(three));
    const heard = (): void => {
      node.step(message(MessageType.MSG_HEARTBEAT_RESP, 1n, { from: 3n, term: 2 }));
    };
    heard();
    heard();
    const sent = settle(node, storage);
    expect(ofType(sent, MessageType.MSG_SNAP)).toMatchObject([{ to: 3n, snapshot: { metadata: { index: 12 } } }]);
    expect(node.progress(3n)).toMatchObject({ pendingSnapshot: 12, paused: true });
    node.reportSnapshot(3n, true);
    expect(node.progress(3n)).toMatchObject({ pendingSnapshot: 0, next: 13, paused: true });
    acknowledge(node, 3n, 12);
    expect(node.progress(3n)).toMatchObject({ match: 12, next: 13, paused: false });
  });

  test('that are newer than requested resume replication after their actual index', () => {
    const { node, storage } = lagging(storageWith(three));
    node.step(message(MessageType.MSG_HEARTBEAT_RESP, 1n, { from: 3n, term: 2 }));
    settle(node, storage);
    node.proposeBatch([Buffer.from('y'), Buffer.from('z')]);
    settle(node, storage);
    acknowledge(node, 2n, 14);
    settle(node, storage);
    node.reportSnapshotIndex(3n, 13);
    node.reportSnapshotIndex(2n, 13);
    storage.createSnapshot(13, { ...emptyConfState(), voters: [...three] }, Buffer.from('state'));
    storage.compact(13);
    node.reportSnapshot(3n, true);
    node.beat();
    node.step(message(MessageType.MSG_HEARTBEAT_RESP, 1n, { from: 3n, term: 2 }));
    const sent = ofType(settle(node, storage), MessageType.MSG_APP).filter(({ to }) => to === 3n);
    expect(sent).toMatchObject([{ index: 13, entries: [{ index: 14 }] }]);
  });

  test('are not awaited once the member can catch up from the log', () => {
    const { node, storage } = leader();
    node.proposeBatch([Buffer.from('x'), Buffer.from('y')]);
    settle(node, storage);
    acknowledge(node, 2n, 13);
    settle(node, storage);
    storage.createSnapshot(13, { ...emptyConfState(), voters: [...three] }, Buffer.from('state'));
    storage.compact(12);
    node.reportUnreachable(3n);
    node.step(message(MessageType.MSG_HEARTBEAT_RESP, 1n, { from: 3n, term: 2 }));
    expect(node.progress(3n)).toMatchObject({ pendingSnapshot: 13 });
    settle(node, storage);
    acknowledge(node, 3n, 12);
    expect(settle(node, storage)).toMatchObject([
      { type: MessageType.MSG_APP, to: 3n, index: 12, entries: [{ index: 13 }] },
    ]);
  });

  test('are not created for inactive members', () => {
    const { node, storage } = lagging(storageWith(three));
    for (let i = 0; i < 10; i++) node.tick();
    settle(node, storage);
    expect(node.progress(3n)).toMatchObject({ recentActive: false });
    node.propose(Buffer.from('y'));
    expect(ofType(settle(node, storage), MessageType.MSG_SNAP)).toEqual([]);
  });

  test('ignores status reports for members with no pending snapshot', () => {
    const { node } = leader();
    node.reportSnapshot(2n, false);
    node.reportSnapshot(9n, true);
    node.reportUnreachable(9n);
    expect(node.progress(2n)).toMatchObject({ next: 12, paused: false });
  });

  test('prevent a member from campaigning until they are installed', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    const confState = { ...emptyConfState(), voters: [...three] };
    const snapshot = { data: emptyBytes, metadata: { confState, index: 20, term: 2 } };
    node.step(message(MessageType.MSG_SNAP, 1n, { from: 2n, term: 2, snapshot }));
    node.campaign();
    expect(node.role).toBe(Role.follower);
    settle(node, storage);
    expect([node.appliedIndex, storage.firstIndex()]).toEqual([20, 21]);
    node.campaign();
    expect(node.role).toBe(Role.preCandidate);
  });

  test('are accepted once, and restore() reports whether they will be installed', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    const metadata = { confState: { ...emptyConfState(), voters: [...three] }, index: 20, term: 2 };
    const offer = (term: number): boolean =>
      node.restore(message(MessageType.MSG_SNAP, 1n, { from: 2n, term, snapshot: { data: emptyBytes, metadata } }));
    expect([offer(2), offer(2)]).toEqual([true, false]);
    settle(node, storage);
    expect([offer(2), offer(1)]).toEqual([false, false]);
  });

  test('that are empty or omit the local member are ignored', () => {
    const storage = storageWith(three);
    const node = nodeWith({ storage });
    const confState = { ...emptyConfState(), voters: [2n, 3n] };
    const strange = { data: emptyBytes, metadata: { confState, index: 99, term: 2 } };
    node.step(message(MessageType.MSG_SNAP, 1n, { from: 2n, term: 2, snapshot: strange }));
    node.step(message(MessageType.MSG_SNAP, 1n, { from: 2n, term: 2 }));
    expect(ofType(settle(node, storage), MessageType.MSG_APP_RESP)).toMatchObject([{ index: 10 }, { index: 10 }]);
    expect(node.lastIndex).toBe(10);
  });
});
