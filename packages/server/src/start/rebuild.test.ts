import { ConsistentIndex, encodeRunStart, historyKey, readConsistentIndex } from '@quorate/apply';
import { type Backend, type BackendFactory, buckets, MemoryBackendFactory } from '@quorate/backend';
import {
  type Clock,
  type CrashPointName,
  MemoryDisk,
  noCrashPoints,
  SimulatedCrash,
  StorageError,
  silentLogger,
  silentMeter,
} from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import {
  ConfChange,
  ConfChangeType,
  ConfState,
  Entry,
  EntryType,
  type HardState,
  LogHistory,
  type LogPosition,
  MemberRecord,
  Message,
  PeerMember,
  SnapshotMark,
} from '@quorate/proto';
import { crc32c, type Wal, type WalRecovery } from '@quorate/wal';
import { expect, test } from 'vitest';
import { hasCorruptionMarker, writeCorruptionMarker } from '../common/corruption-marker.ts';
import { DivergedError } from '../common/data-faults.ts';
import { corruptStoreName } from '../common/set-aside.ts';
import { StartError } from '../common/start-error.ts';
import { type MemberConfig, memberDefaults } from '../config.ts';
import type { PeerTransport, RemoteInfo, SnapshotStream } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import { Snapshotter, storeName } from '../snapshots/snapshotter.ts';
import { rebuildStore } from './rebuild.ts';

const clusterId = 7n;
const confState = ConfState.create({ voters: [1n, 2n, 3n] });

/** Creates a store at `index` that records its owner. */
async function fill(backend: Backend, index: number, owner: string): Promise<void> {
  const at = new ConsistentIndex(backend);
  for (let i = 1; i <= index; i++) at.moveTo({ index: i, term: 2 });
  at.stage();
  at.setConfState(confState);
  backend.put(buckets.meta, 'owner', Buffer.from(owner));
  await backend.commit().durable;
}

interface Other {
  readonly id: bigint;
  readonly index: number;
  readonly leads?: boolean;
  /** The term that it sends with its snapshot. */
  readonly term?: number;
  /** The runs of its applied history. */
  readonly runs?: LogPosition[];
  readonly clusterId?: bigint;
  /** An error to throw instead of returning a snapshot. */
  readonly failure?: unknown;
}

/** A clock whose timers fire immediately and advance the time. */
function jumpingClock(): Clock {
  let nowMs = 0;
  return {
    nowMs: () => nowMs,
    wallMs: () => nowMs,
    soon: (run) => void Promise.resolve().then(run),
    after: (delayMs, run) => {
      nowMs += delayMs;
      void Promise.resolve().then(run);
      return { cancel: () => {} };
    },
  };
}

/** Fakes the peers. `asked` records the names of those whose snapshot was requested. */
class Others implements Pick<PeerTransport, 'fetchInfo' | 'fetchState'> {
  readonly asked: string[] = [];
  readonly #others: readonly Other[];
  readonly #backends: BackendFactory;

  constructor(others: readonly Other[], backends: BackendFactory) {
    this.#others = others;
    this.#backends = backends;
  }

  async fetchInfo(url: string): Promise<RemoteInfo> {
    const other = this.#at(url);
    if (other === undefined) throw new Error('nobody there');
    return {
      clusterId: other.clusterId ?? clusterId,
      memberId: other.id,
      incarnation: 0n,
      members: this.#others.map(({ id }) => PeerMember.create({ id, peerUrls: [urlOf(id)] })),
      leader: this.#others.find(({ leads }) => leads === true)?.id ?? 0n,
      appliedIndex: other.index,
      neededVersion: '0.1.0',
    };
  }

  async fetchState(url: string): Promise<SnapshotStream> {
    const { id, index, term = 0, runs, failure } = this.#at(url)!;
    this.asked.push(`m${id}`);
    if (failure !== undefined) throw failure;
    const theirs = await new MemoryBackendFactory().open('db');
    await fill(theirs, index, `m${id}`);
    const snapshotter = new Snapshotter({
      backends: this.#backends,
      clusterId,
      checksum: crc32c,
      crash: noCrashPoints,
      logger: silentLogger,
      clock: new ManualClock(),
      meter: silentMeter,
      pause: () => Promise.resolve(),
      onFatal: () => expect.unreachable(),
    });
    const history = runs && { runs, lastIndex: index, commitIndex: index };
    return snapshotter.prepare({ ...Message.create({ from: id, term }), history }, theirs);
  }

  #at(url: string): Other | undefined {
    return this.#others.find(({ id }) => url === urlOf(id));
  }
}

const urlOf = (id: bigint): string => `http://m${id}`;

function configWith(urls: readonly string[]): MemberConfig {
  return {
    ...memberDefaults,
    name: 'm1',
    advertiseClientUrls: [],
    initialCluster: [
      { name: 'm1', peerUrls: ['http://m1'] },
      ...urls.map((url, i) => ({ name: `other ${i}`, peerUrls: [url] })),
    ],
  };
}

/** Sets up member 1 with a store at index 20, a log committed to 30, and the given peers. */
async function world(
  others: readonly Other[],
  more: {
    readonly urls?: readonly string[];
    readonly cut?: boolean;
    readonly storedIndex?: number | undefined;
    readonly voters?: bigint[];
    readonly term?: number;
    readonly commit?: number;
    /** The ID of the run of term 2, which starts at index 16. */
    readonly runId?: number;
    /** The store's history row, and the incarnation that the store has for this member. */
    readonly row?: LogPosition[];
    readonly incarnation?: bigint;
    /** Configuration changes at the start of the log. */
    readonly changes?: readonly Partial<ConfChange>[];
  } = {},
) {
  const disk = new MemoryDisk();
  const backends = new MemoryBackendFactory();
  const own = await backends.open(storeName);
  const record = MemberRecord.create({ id: 1n, incarnation: more.incarnation ?? 5n });
  own.put(buckets.members, '1', MemberRecord.encode(record));
  if (more.row) own.put(buckets.meta, historyKey, LogHistory.encode(LogHistory.create({ runs: more.row })));
  await fill(own, 20, 'own');
  await own.close();
  let crashAt: CrashPointName | undefined;
  const crash = {
    hit: (name: CrashPointName) => {
      if (name === crashAt) throw new SimulatedCrash(name);
    },
  };
  const peers = new Others(others, backends);
  const runtime = {
    disk,
    backends,
    checksum: crc32c,
    crash,
    logger: silentLogger,
    meter: silentMeter,
    clock: jumpingClock(),
    peers,
  } as unknown as Runtime;
  const marks: number[] = [];
  const states: (HardState | undefined)[] = [];
  const wal = {
    append: (state: HardState | undefined, _entries: unknown, mark: { index: number }) => {
      states.push(state);
      marks.push(mark.index);
    },
    sync: () => Promise.resolve(),
  } as unknown as Wal;
  const recovery: WalRecovery = {
    metadata: { clusterId, memberId: 1n, incarnation: 5n },
    hardState: { term: more.term ?? 2, vote: 1n, commit: more.commit ?? 30 },
    entries: Array.from({ length: 20 }, (_, i) => {
      const change = more.changes?.[i];
      const content = change && {
        type: EntryType.ENTRY_CONF_CHANGE,
        data: ConfChange.encode(ConfChange.create(change)),
      };
      const runStart = i === 5 && more.runId !== undefined && { data: encodeRunStart(more.runId) };
      return Entry.create({ index: 11 + i, term: i < 5 ? 1 : 2, ...runStart, ...content });
    }),
    snapshot:
      more.cut === false
        ? undefined
        : SnapshotMark.create({
            index: 10,
            term: 1,
            confState: ConfState.encode(ConfState.create({ voters: more.voters ?? confState.voters })),
          }),
    tornBytes: 0,
  };
  const config = configWith(more.urls ?? others.map(({ id }) => urlOf(id)));
  const rebuild = (): Promise<void> => rebuildStore({ config, runtime, wal, recovery, storedIndex: 20, ...more });
  const arm = (name: CrashPointName | undefined): void => {
    crashAt = name;
    backends.crash({ keepUnflushed: false });
  };
  const stored = async (name: string): Promise<string | undefined> => {
    if (!(await backends.exists(name))) return undefined;
    const backend = await backends.open(name);
    const { index } = readConsistentIndex(backend);
    const owner = backend.get(buckets.meta, 'owner')?.toString();
    await backend.close();
    return `${owner} at ${index}`;
  };
  return { disk, marks, states, asked: peers.asked, rebuild, arm, stored };
}

test("installs the leader's snapshot, keeps the corrupt store and records the snapshot in the WAL", async () => {
  const w = await world([
    { id: 2n, index: 50 },
    { id: 3n, index: 40, leads: true },
  ]);
  await writeCorruptionMarker(w.disk, 'damaged');
  await w.rebuild();
  expect(await w.stored(storeName)).toBe('m3 at 40');
  expect(await w.stored(corruptStoreName)).toBe('own at 20');
  expect(w.marks).toEqual([40]);
  expect(await hasCorruptionMarker(w.disk)).toBe(false);
});

test.each([
  { own: 2, sent: 5, recorded: { term: 5, vote: 0n, commit: 30 } },
  { own: 1, sent: 0, recorded: { term: 2, vote: 0n, commit: 30 } },
  { own: 2, sent: 2, recorded: undefined },
  { own: 3, sent: 2, recorded: undefined },
])(
  'adopts only a later term with a snapshot of term 2 (own term $own, sent $sent)',
  async ({ own, sent, recorded }) => {
    const w = await world([{ id: 2n, index: 50, term: sent }], { term: own });
    await w.rebuild();
    expect(w.states).toEqual([recorded]);
  },
);

test('skips peers that are behind the start of the log, belong to another cluster or fail', async () => {
  const w = await world([
    { id: 2n, index: 9 },
    { id: 3n, index: 60, leads: true, failure: new Error('it broke') },
    { id: 4n, index: 70, clusterId: 8n },
    { id: 5n, index: 30 },
  ]);
  await w.rebuild();
  expect(w.asked).toEqual(['m3', 'm5']);
  expect(await w.stored(storeName)).toBe('m5 at 30');
});

test('takes the snapshot of a lagging peer only if it is part of the local log', async () => {
  const lagging = await world([{ id: 2n, index: 16 }]);
  await lagging.rebuild();
  expect([await lagging.stored(storeName), lagging.marks]).toEqual(['m2 at 16', [16]]);
  const diverged = await world([{ id: 2n, index: 15 }]);
  await expect(diverged.rebuild()).rejects.toThrow(StartError);
  expect([await diverged.stored(storeName), diverged.marks]).toEqual(['own at 20', []]);
});

test.each([20, undefined])(
  'does not replay the log in place of a peer that is down (store at %s)',
  async (storedIndex) => {
    const w = await world([], { urls: ['http://m2'], cut: false, storedIndex });
    await expect(w.rebuild()).rejects.toThrow('start the other members first');
    expect(await w.stored(storeName)).toBe('own at 20');
  },
);

test('replays a complete log if the settings name no peer', async () => {
  const w = await world([], { cut: false });
  await writeCorruptionMarker(w.disk, 'damaged');
  await w.rebuild();
  expect([await w.stored(storeName), await w.stored(corruptStoreName)]).toEqual([undefined, 'own at 20']);
  expect(await hasCorruptionMarker(w.disk)).toBe(false);
});

test('does not continue a log that may have lost its end from a lagging peer', async () => {
  for (const cut of [false, true]) {
    const w = await world([{ id: 2n, index: 16 }], { cut, storedIndex: undefined });
    await expect(w.rebuild()).rejects.toThrow(StartError);
    expect(await w.stored(storeName)).toBe('own at 20');
  }
});

test('replays a log that cannot be verified if the settings name no peer', async () => {
  const w = await world([], { cut: false, storedIndex: undefined });
  await w.rebuild();
  expect([await w.stored(storeName), await w.stored(corruptStoreName)]).toEqual([undefined, 'own at 20']);
});

test('continues a log that has lost its end only from the leader, or a peer that has reached the store', async () => {
  for (const peers of [[], [{ id: 2n, index: 34 }]]) {
    const w = await world(peers, { cut: false, storedIndex: 35 });
    await expect(w.rebuild()).rejects.toThrow(StartError);
    expect(await w.stored(storeName)).toBe('own at 20');
  }
  for (const peer of [
    { id: 2n, index: 35 },
    { id: 2n, index: 34, leads: true },
  ]) {
    const w = await world([peer], { storedIndex: 35, voters: [1n] });
    await w.rebuild();
    expect([await w.stored(storeName), w.marks]).toEqual([`m2 at ${peer.index}`, [peer.index]]);
  }
});

test('copies nothing from the former peers of a sole member', async () => {
  const w = await world([{ id: 2n, index: 50 }], { voters: [1n] });
  await expect(w.rebuild()).rejects.toThrow('the cluster has no other member');
  expect(await w.stored(storeName)).toBe('own at 20');
});

test.each([20, 35, undefined])(
  'copies nothing from a member that the log has removed (store at %s)',
  async (storedIndex) => {
    const changes = [{ type: ConfChangeType.CONF_CHANGE_REMOVE_NODE, nodeId: 2n }];
    const w = await world([{ id: 2n, index: 50, leads: true }], { changes, storedIndex });
    await expect(w.rebuild()).rejects.toThrow(StartError);
    expect(w.asked).toEqual([]);
  },
);

test('names the members that it skips as removed, and the replay of a complete and verified log', async () => {
  const changes = [{ type: ConfChangeType.CONF_CHANGE_REMOVE_NODE, nodeId: 2n }];
  const messageOf = async (more: Parameters<typeof world>[1]): Promise<string> =>
    (await world([{ id: 2n, index: 50 }], { changes, ...more })).rebuild().then(String, String);
  const message = await messageOf({ cut: false });
  expect(message).toMatch(/skipped as removed from the cluster: 2 at http:..m2.*"Replay the WAL"/);
  expect(message).not.toContain('start the other members');
  expect(await messageOf({ cut: false, storedIndex: undefined })).not.toContain('Replay the WAL');
  expect(await messageOf({ cut: true })).not.toContain('Replay the WAL');
});

const run = (index: number, term: number, runId: number): LogPosition => ({ index, term, runId });
const [first, second] = [run(1, 1, 11), run(16, 2, 22)];

test.each([
  { fork: 'reused a term of the WAL', index: 18, runs: [first, run(16, 2, 99)], more: { runId: 22 } },
  { fork: 'reused a compacted term', index: 50, runs: [run(1, 1, 99), run(16, 2, 0)], more: { row: [first] } },
  { fork: 'replaced committed entries', index: 50, runs: [first, second, run(25, 3, 33)], more: {} },
  { fork: 'replaced applied entries', index: 50, runs: [first, second, run(19, 3, 33)], more: { commit: 17 } },
  { fork: 'has a member that is down', index: 50, runs: [first, run(16, 3, 33)], more: { urls: ['http://m2', 'x'] } },
])('changes nothing if the only peer is on a fork that $fork', async ({ index, runs, more }) => {
  const w = await world([{ id: 2n, index, runs }], more);
  const error = await w.rebuild().catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(DivergedError);
  expect((error as Error).message).toMatch(/^this member's log has diverged/);
  expect([await w.stored(storeName), w.marks, w.asked]).toEqual(['own at 20', [], ['m2']]);
  expect(await hasCorruptionMarker(w.disk)).toBe(false);
});

test('passes over a leader on a fork for a peer with the same history', async () => {
  const forked = { id: 2n, index: 50, leads: true, runs: [first, run(16, 2, 99)] };
  const w = await world([forked, { id: 3n, index: 30, runs: [first, second] }], { runId: 22 });
  await w.rebuild();
  expect(await w.stored(storeName)).toBe('m3 at 30');
});

test.each([
  { name: 'an intact store', index: 50, runs: [first, second], more: { row: [first, second] } },
  { name: 'a lagging peer', index: 16, runs: [first, second], more: { row: [first, second] } },
  { name: 'an uncommitted tail', index: 50, runs: [first, second, run(25, 3, 33)], more: { commit: 24 } },
  {
    name: "another cluster's store",
    index: 50,
    runs: [first, second, run(19, 3, 33)],
    more: { row: [run(1, 1, 99)], incarnation: 6n, commit: 17 },
  },
  { name: 'an outdated row', index: 50, runs: [first, second], more: { row: [run(1, 0, 7)], commit: 10 } },
])('finds no fork with $name', async ({ index, runs, more }) => {
  const w = await world([{ id: 2n, index, runs }], { runId: 22, ...more });
  await w.rebuild();
  expect(await w.stored(storeName)).toBe(`m2 at ${index}`);
});

test('copies from the only peer if its removal is not committed', async () => {
  const changes = [
    ...Array.from<Partial<ConfChange>>({ length: 19 }),
    { type: ConfChangeType.CONF_CHANGE_REMOVE_NODE, nodeId: 2n },
  ];
  const w = await world([{ id: 2n, index: 29 }], { voters: [1n, 2n], changes, commit: 29 });
  await w.rebuild();
  expect(await w.stored(storeName)).toBe('m2 at 29');
});

test("ignores the index of another cluster's store", async () => {
  const foreign = { storedIndex: 99, incarnation: 6n, cut: false };
  const [member, standalone] = [await world([{ id: 2n, index: 30 }], foreign), await world([], foreign)];
  await member.rebuild();
  await standalone.rebuild();
  expect([await member.stored(storeName), await standalone.stored(storeName)]).toEqual(['m2 at 30', undefined]);
});

test('copies from a peer whose addition the log may have lost', async () => {
  const w = await world([{ id: 2n, index: 50 }], { voters: [1n], storedIndex: undefined });
  await w.rebuild();
  expect(await w.stored(storeName)).toBe('m2 at 50');
});

test('discovers unconfigured members through a configured one', async () => {
  const w = await world(
    [
      { id: 2n, index: 5 },
      { id: 3n, index: 44 },
    ],
    { urls: ['http://m2'] },
  );
  await w.rebuild();
  expect(await w.stored(storeName)).toBe('m3 at 44');
});

test('changes nothing if no peer has a snapshot', async () => {
  const w = await world([{ id: 2n, index: 9 }]);
  await expect(w.rebuild()).rejects.toThrow(StartError);
  expect(await w.stored(storeName)).toBe('own at 20');
  expect(await hasCorruptionMarker(w.disk)).toBe(false);
  expect(w.marks).toEqual([]);
});

test('fails on a local disk error', async () => {
  const failure = new StorageError('backend', 'write', 'no space left on device');
  const w = await world([{ id: 2n, index: 50, failure }]);
  await expect(w.rebuild()).rejects.toThrow('no space left');
});

test('rebuilds a single member from a complete log, and fails if the log was truncated', async () => {
  const whole = await world([], { cut: false });
  await whole.rebuild();
  expect(await whole.stored(storeName)).toBeUndefined();
  expect(await whole.stored(corruptStoreName)).toBe('own at 20');
  const cut = await world([]);
  await expect(cut.rebuild()).rejects.toThrow('names no other member');
  expect(await cut.stored(storeName)).toBe('own at 20');
});

test.each<CrashPointName>(['snapshotAfterWalRecord', 'snapshotBeforeSwap', 'snapshotAfterSwap'])(
  'a rebuild that crashes at %s is repeated at the next startup, and keeps the corrupt store',
  async (name) => {
    const w = await world([{ id: 2n, index: 50 }]);
    w.arm(name);
    await expect(w.rebuild()).rejects.toThrow(SimulatedCrash);
    expect(await hasCorruptionMarker(w.disk)).toBe(true);
    w.arm(undefined);
    await w.rebuild();
    expect(await w.stored(storeName)).toBe('m2 at 50');
    expect(await w.stored(corruptStoreName)).toBe('own at 20');
    expect(await hasCorruptionMarker(w.disk)).toBe(false);
  },
);
