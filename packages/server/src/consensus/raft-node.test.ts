import { type MemberId, noCrashPoints, SeededRandom, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import {
  ConfChange,
  ConfChangeType,
  ConfState,
  type Entry,
  EntryType,
  InternalRaftRequest,
  KvError,
  MemberRecord,
  Message,
  MessageType,
} from '@quorate/proto';
import { MemoryStorage, RawNode, Role } from '@quorate/raft';
import type { Wal } from '@quorate/wal';
import { describe, expect, test } from 'vitest';
import { confChangeCodec, confChangeOf } from './conf-change.ts';
import { Proposal } from './proposals.ts';
import { newestHeartbeats, RaftNode, type RaftNodeHooks, type RaftNodeOptions } from './raft-node.ts';

/** Member 1 of a group with the given voters. Its log starts after a snapshot at index 5. */
function coreWith(voters: bigint[]) {
  const storage = new MemoryStorage();
  const confState = ConfState.create({ voters });
  storage.applySnapshot({ data: Buffer.alloc(0), metadata: { index: 5, term: 1, confState } });
  const rawNode = new RawNode({
    id: 1n,
    electionTicks: 10,
    heartbeatTicks: 1,
    storage,
    applied: 5,
    asyncStorageWrites: true,
    random: new SeededRandom(1),
    confChangeCodec,
  });
  return { storage, rawNode };
}

type NodeParts = Pick<RaftNodeOptions, 'clock' | 'rawNode' | 'storage' | 'peers'> & {
  readonly wal: Pick<Wal, 'append' | 'sync' | 'syncStartedAtMs'>;
  readonly memory?: { readonly sizes: { readonly backlogBytes: number } };
  readonly apply?: RaftNodeOptions['state']['apply'];
  /** Omitted hooks do nothing. */
  readonly hooks?: Partial<RaftNodeHooks>;
};

function started({ wal, apply = () => true, hooks, ...parts }: NodeParts): RaftNode {
  const node = new RaftNode({
    ...parts,
    memberId: 1n,
    meter: silentMeter,
    crash: noCrashPoints,
    wal: wal as Wal,
    tickMs: 100,
    electionMs: 1_000,
    timeoutMs: 7_000,
    maxRequestBytes: 1_000,
    leadership: { isLeader: false, timeoutError: () => new KvError('timeout') },
    state: { appliedIndex: 5, hasWatchers: false, isStalled: false, apply },
    retention: { firstNeeded: 0, neededFrom: () => {} },
    historyReaders: { report: 0, reported: () => {} },
    historyGuard: { admits: () => true, annotate: () => {} },
    hooks: {
      beforeSave: () => {},
      installSnapshot: () => Promise.resolve(),
      sendSnapshot: () => {},
      onSoftState: () => {},
      onReadLease: () => {},
      onStop: () => {},
      onTick: () => {},
      onDiskStall: () => {},
      onApplied: () => {},
      ...hooks,
    },
    onFatal: (error) => {
      throw error;
    },
  });
  node.start();
  return node;
}

/** Member 1 of three. It follows member 2 after the first message from it. */
function follower() {
  const clock = new ManualClock();
  const connected = new Set<MemberId>();
  const sent: Message[] = [];
  const node = started({
    clock,
    ...coreWith([1n, 2n, 3n]),
    wal: { append: () => {}, sync: () => Promise.resolve(), syncStartedAtMs: undefined },
    peers: {
      send: (messages) => void sent.push(...messages),
      takesRequests: (peer) => connected.has(peer),
    },
  });
  node.receive([Message.create({ type: MessageType.MSG_HEARTBEAT, from: 2n, to: 1n, term: 1, commit: 5 })]);
  clock.advance(1);
  const forwarded = (): string[] =>
    sent
      .filter((message) => message.type === MessageType.MSG_PROP)
      .flatMap((message) => message.entries.map((entry) => entry.data.toString()));
  return { clock, node, connected, forwarded };
}

/** A WAL whose syncs take `takesMs`, or never finish once it is set to hang. */
class SlowLog {
  readonly #clock: ManualClock;
  hangs = false;
  takesMs = 0;
  syncStartedAtMs: number | undefined;
  readonly appends: string[][] = [];

  constructor(clock: ManualClock) {
    this.#clock = clock;
  }

  append(_state: unknown, entries: readonly Entry[]): void {
    if (entries.length > 0) this.appends.push(entries.map(({ data }) => data.toString()));
  }

  sync(): Promise<void> {
    if (!this.hangs) {
      return this.takesMs === 0
        ? Promise.resolve()
        : new Promise<void>((done) => void this.#clock.after(this.takesMs, done));
    }
    this.syncStartedAtMs = this.#clock.nowMs();
    return new Promise<void>(() => {});
  }
}

/** A single-voter leader with ID 1 on a {@link SlowLog}. `onApply` receives each entry. */
function leader(backlogBytesMax = Number.POSITIVE_INFINITY) {
  const clock = new ManualClock();
  const disk = new SlowLog(clock);
  const callers: { onApply?: (entry: Entry) => void; takeLong?: boolean } = {};
  const { storage, rawNode } = coreWith([1n]);
  /** The stall durations reported to the leader, one per tick. */
  const hangs: number[] = [];
  const applied: Entry[] = [];
  const apply = (entries: readonly Entry[]): boolean => {
    if (callers.takeLong === true) return false;
    for (const entry of entries) {
      applied.push(entry);
      callers.onApply?.(entry);
      if (entry.type === EntryType.ENTRY_CONF_CHANGE) rawNode.applyConfChange(confChangeOf(entry), entry.index);
    }
    return true;
  };
  const node = started({
    clock,
    storage,
    rawNode,
    wal: disk,
    memory: { sizes: { backlogBytes: backlogBytesMax } },
    peers: { send: () => {}, takesRequests: () => false },
    apply,
    hooks: { onDiskStall: (forMs) => void hangs.push(forMs) },
  });
  node.call(() => rawNode.campaign());
  const settle = async (ms = 100): Promise<void> => {
    for (let i = 0; i < 10; i++) {
      clock.advance(ms / 10);
      for (let turn = 0; turn < 5; turn++) await Promise.resolve();
    }
  };
  const changes = (): bigint[] =>
    applied
      .filter(({ type }) => type === EntryType.ENTRY_CONF_CHANGE)
      .map(({ data }) => ConfChange.decode(data).nodeId);
  /** The request IDs of the changes that were rejected through the log. */
  const rejected = (): number[] =>
    applied
      .filter(({ type, data }) => type === EntryType.ENTRY_NORMAL && data.length > 0)
      .map(({ data }) => InternalRaftRequest.decode(data).header!.id);
  return { clock, node, rawNode, disk, callers, rejected, hangs, settle, changes, appends: disk.appends, applied };
}

function made(id: number, data: Buffer, checkedIndex?: number): Proposal {
  return new Proposal(id, { data, leaderTerm: 0, isBound: true, checkedIndex, times: undefined }, 0, () => {});
}

function change(id: number, type: number, nodeId: bigint, checkedIndex = 0): Proposal {
  const context = MemberRecord.encode(MemberRecord.create({ id: nodeId, proposer: 1n }));
  return made(id, ConfChange.encode(ConfChange.create({ id, type, nodeId, context })), checkedIndex);
}

test('rejects a membership change that was checked before the previous one', async () => {
  const { node, rawNode, settle, changes, rejected } = leader();
  const add = (id: number, nodeId: bigint): void =>
    node.propose(change(id, ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE, nodeId, rawNode.appliedIndex));
  await settle();
  add(1, 10n);
  add(2, 11n);
  await settle();
  add(3, 12n);
  await settle();
  expect([changes(), rejected()]).toEqual([[10n, 12n], [2]]);
});

test('batches forwarded and local proposals from one turn into one append, except for membership changes', async () => {
  const { node, rawNode, settle, appends, changes } = leader();
  await settle();
  appends.length = 0;
  const forward = (from: bigint, ...entries: Pick<Entry, 'type' | 'data'>[]): Message =>
    Message.create({
      type: MessageType.MSG_PROP,
      to: 1n,
      from,
      entries: entries.map((entry) => ({ ...entry, term: 0, index: 0 })),
    });
  const request = (text: string) => ({ type: EntryType.ENTRY_NORMAL, data: Buffer.from(text) });
  node.receive([forward(2n, request('a'), request('b')), forward(3n, request('c'))]);
  node.propose(made(1, Buffer.from('d')));
  await settle();
  expect(appends).toEqual([['a', 'b', 'c', 'd']]);
  const { data } = change(2, ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE, 10n);
  const checked = { ...forward(2n, { type: EntryType.ENTRY_CONF_CHANGE, data }), index: rawNode.appliedIndex };
  node.receive([checked, forward(3n, request('e'))]);
  await settle();
  expect(changes()).toEqual([10n]);
  expect(appends.flat()).toContain('e');
});

test('rejects an invalid configuration change and skips an abandoned one', async () => {
  const { node, settle, changes, rejected } = leader();
  await settle();
  const last = change(1, ConfChangeType.CONF_CHANGE_REMOVE_NODE, 1n);
  const gone = change(2, ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE, 12n);
  gone.waiting = false;
  node.propose(last);
  node.propose(gone);
  await settle(300);
  expect(rejected()).toEqual([1]);
  expect(changes()).toEqual([]);
});

test('reports a stalled write on every tick after half an election timeout, and keeps leading', async () => {
  const { node, rawNode, disk, hangs, settle } = leader();
  await settle();
  disk.hangs = true;
  node.propose(proposal('x'));
  await settle(500);
  expect(hangs).toEqual([]);
  await settle(1_000);
  expect(hangs.length).toBeGreaterThan(8);
  expect(Math.min(...hangs)).toBeGreaterThan(500);
  expect(rawNode.role).toBe(Role.leader);
});

test('100 closed-loop clients share each sync', async () => {
  const { node, disk, callers, settle, appends } = leader();
  await settle();
  disk.takesMs = 5;
  appends.length = 0;
  let left = 500;
  callers.onApply = () => {
    if (left-- > 0) node.propose(proposal('x'));
  };
  for (let i = 0; i < 100; i++) node.propose(proposal('x'));
  while (left > 0) await settle(0.1);
  expect(new Set(appends.slice(0, 5).map((group) => group.length))).toEqual(new Set([100]));
});

test('keeps ticking and appending during a slow apply, while later entries wait', async () => {
  const { clock, node, callers, settle, appends, applied } = leader();
  await settle();
  callers.takeLong = true;
  applied.length = 0;
  for (const text of ['long', 'a', 'b']) {
    node.propose(proposal(text));
    await settle(200);
  }
  expect(appends.flat().slice(-3)).toEqual(['long', 'a', 'b']);
  expect(applied).toEqual([]);
  callers.takeLong = false;
  clock.advance(2);
  await settle();
  expect(applied.map(({ data }) => data.toString())).toEqual(['long', 'a', 'b']);
});

test('a leader stops appending while its apply backlog exceeds the budget', async () => {
  const { node, callers, settle, appends, applied } = leader(1_500);
  await settle();
  callers.takeLong = true;
  appends.length = 0;
  applied.length = 0;
  for (const letter of 'abcd') {
    node.propose(proposal(letter.repeat(1_000)));
    await settle();
  }
  expect(appends.flat().map(([letter]) => letter)).toEqual(['a', 'b']);
  callers.takeLong = false;
  await settle(20);
  expect(applied.map(({ data }) => data.toString()[0])).toEqual(['a', 'b', 'c', 'd']);
});

test('a leader with a long apply backlog drops forwarded requests instead of applying them late', async () => {
  const { node, callers, settle, applied } = leader(1_500);
  await settle();
  callers.takeLong = true;
  applied.length = 0;
  for (const letter of 'ab') {
    node.propose(proposal(letter.repeat(1_000)));
    await settle();
  }
  const forward = (text: string): void => {
    const entries = [{ type: EntryType.ENTRY_NORMAL, term: 0, index: 0, data: Buffer.from(text) }];
    node.receive([Message.create({ type: MessageType.MSG_PROP, from: 2n, to: 1n, entries })]);
  };
  forward('old');
  await settle(4_000);
  forward('new');
  callers.takeLong = false;
  await settle();
  expect(applied.map(({ data }) => data.toString()[0])).toEqual(['a', 'b', 'n']);
});

test('a follower withholds acknowledgments while its apply backlog exceeds the budget', async () => {
  const clock = new ManualClock();
  const sent: Message[] = [];
  let isApplying = false;
  const node = started({
    clock,
    ...coreWith([1n, 2n, 3n]),
    wal: new SlowLog(clock),
    peers: { send: (messages) => void sent.push(...messages), takesRequests: () => true },
    apply: () => isApplying,
    memory: { sizes: { backlogBytes: 1_500 } },
  });
  const lastAcknowledged = (): number | undefined =>
    sent.findLast(({ type }) => type === MessageType.MSG_APP_RESP)?.index;
  const fromLeader = { from: 2n, to: 1n, term: 1 };
  for (let index = 6; index <= 9; index++) {
    const entries = [{ index, term: 1, type: EntryType.ENTRY_NORMAL, data: Buffer.alloc(1_000) }];
    const append = { type: MessageType.MSG_APP, index: index - 1, logTerm: 1, commit: index, entries };
    node.receive([Message.create({ ...fromLeader, ...append })]);
    await clock.run(10);
  }
  node.receive([Message.create({ ...fromLeader, type: MessageType.MSG_HEARTBEAT })]);
  await clock.run(10);
  expect([lastAcknowledged(), sent.at(-1)?.type]).toEqual([7, MessageType.MSG_HEARTBEAT_RESP]);
  isApplying = true;
  await clock.run(10);
  expect(lastAcknowledged()).toBe(9);
});

function proposal(text: string): Proposal {
  return made(1, Buffer.from(text));
}

test('queues proposals until the leader is reachable, then forwards them once and in order', () => {
  const { clock, node, connected, forwarded } = follower();
  node.propose(proposal('first'));
  clock.advance(250);
  node.propose(proposal('second'));
  clock.advance(250);
  expect(forwarded()).toEqual([]);
  connected.add(2n);
  clock.advance(100);
  expect(forwarded()).toEqual(['first', 'second']);
  clock.advance(300);
  expect(forwarded()).toHaveLength(2);
});

test('does not forward an abandoned proposal', () => {
  const { clock, node, connected, forwarded } = follower();
  const gone = proposal('gone');
  node.propose(gone);
  node.propose(proposal('stays'));
  clock.advance(100);
  gone.waiting = false;
  connected.add(2n);
  clock.advance(100);
  expect(forwarded()).toEqual(['stays']);
});

describe('newestHeartbeats', () => {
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
});
