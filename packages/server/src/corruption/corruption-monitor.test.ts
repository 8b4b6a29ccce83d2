import { silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import type { HashResult } from '@quorate/mvcc';
import { AlarmType, type InternalRaftRequest, KvError, type LogHistory, PeerHashResponse } from '@quorate/proto';
import { expect, test } from 'vitest';
import { StartError } from '../common/start-error.ts';
import { memberDefaults } from '../config.ts';
import type { HashQuery } from '../peers/peer-transport.ts';
import { CompactionHashes } from '../state/state-machine.ts';
import { CorruptionMonitor, type CorruptionMonitorOptions } from './corruption-monitor.ts';

const hashOf = (hash: number, hashRevision = 50): HashResult => ({ hash, compactRevision: 10, hashRevision });
const historyOfRun = (runId: number): LogHistory => ({
  runs: [{ index: 1, term: 2, runId }],
  lastIndex: 9,
  commitIndex: 9,
});
type Responses = Readonly<Record<string, PeerHashResponse | Error>>;

/** Sets up member 1 of 3, the leader by default. Peers respond with the configured hashes. */
function world(responses: Responses, more: { readonly leads?: boolean; readonly confirms?: boolean } = {}) {
  const clock = new ManualClock();
  const alarms: string[] = [];
  const asked: HashQuery[] = [];
  const kept = new Map([[40, hashOf(7, 40)]]);
  const options = {
    config: { ...memberDefaults, name: 'm1', corruptCheckMs: 1_000, compactHashCheck: true, compactHashCheckMs: 1_000 },
    memberId: 1n,
    leadership: { isLeader: more.leads ?? true },
    reads: {
      confirm: (done: (error?: KvError) => void) => done(more.confirms === false ? new KvError('timeout') : undefined),
    },
    features: {
      propose: ({ alarm }: InternalRaftRequest) => {
        alarms.push(`${alarm?.memberID} ${alarm?.alarm === AlarmType.CORRUPT ? 'CORRUPT' : '?'}`);
        return Promise.resolve({});
      },
    },
    runtime: {
      clock,
      logger: silentLogger,
      peers: {
        fetchHash: (to: bigint, request: HashQuery) => {
          asked.push(request);
          const said = responses[String(to)] ?? new Error('silence');
          return said instanceof Error ? Promise.reject(said) : Promise.resolve(said);
        },
      },
    },
    live: {
      isServing: true,
      appliedHistory: historyOfRun(22),
      state: {
        store: { hashKv: (revision: number) => Promise.resolve(hashOf(7, revision === 0 ? 50 : revision)) },
        members: { list: () => [{ id: 1n }, { id: 2n }, { id: 3n }] },
        alarms: { has: () => alarms.length > 0 },
        compactionHashes: { revisions: () => [...kept.keys()], get: (revision: number) => kept.get(revision) },
      },
    },
  } as unknown as CorruptionMonitorOptions;
  return { monitor: new CorruptionMonitor(options), options, clock, alarms, asked, kept };
}

const said = (hash: number, more: Partial<PeerHashResponse> = {}): PeerHashResponse =>
  PeerHashResponse.create({ ...hashOf(hash), revision: 50, ...more });
const alike = said(7);
const other = said(9);

async function settle(): Promise<void> {
  for (let i = 0; i < 50; i++) await Promise.resolve();
}

test('raises the alarm once for a member whose hash differs', async () => {
  const { monitor, alarms, asked } = world({ 2: alike, 3: other });
  await monitor.checkNow();
  expect(asked).toEqual([
    { revision: 50, ofCompaction: false },
    { revision: 50, ofCompaction: false },
  ]);
  await monitor.checkNow();
  expect(alarms).toEqual(['3 CORRUPT']);
});

test('does not flag a member that is unreachable, lagging or has compacted the revision', async () => {
  const { monitor, alarms } = world({
    2: PeerHashResponse.create({ error: 'etcdserver: mvcc: required revision is a future revision' }),
    3: PeerHashResponse.create({ error: 'etcdserver: mvcc: required revision has been compacted' }),
  });
  await monitor.checkNow();
  expect(alarms).toEqual([]);
});

test.each([
  { runId: 22, isCompared: true },
  { runId: 33, isCompared: false },
])('every check compares only a member with the same history: %j', async ({ runId, isCompared }) => {
  const responses = { 2: alike, 3: said(9, { history: historyOfRun(runId) }) };
  for (const check of ['checkNow', 'checkCompactions', 'checkBeforeServing'] as const) {
    const { monitor, alarms } = world(responses);
    const hasFailed = await monitor[check]().then(
      () => false,
      () => true,
    );
    expect(hasFailed || alarms.length > 0, check).toBe(isCompared);
  }
});

test.each([
  { leaderIndex: 10, expected: [] },
  { leaderIndex: 11, expected: ['3 CORRUPT'] },
])('judges a member that is ahead by the history of the confirmed leader: %j', async ({ leaderIndex, expected }) => {
  const { runs } = historyOfRun(22);
  const ahead = said(7, { revision: 51, history: { runs, lastIndex: 10, commitIndex: 10 } });
  const { monitor, options, alarms } = world({ 2: alike, 3: ahead });
  const first = { index: leaderIndex, term: 3, runId: 33 };
  options.reads.confirm = (done) => {
    const appliedHistory = { runs: [...runs, first], lastIndex: leaderIndex, commitIndex: leaderIndex };
    Object.assign(options.live, { appliedHistory });
    done(undefined);
  };
  await monitor.checkNow();
  expect(alarms).toEqual(expected);
});

test('raises no alarm unless leadership is confirmed', async () => {
  const { monitor, alarms } = world({ 2: other, 3: other }, { confirms: false });
  await expect(monitor.checkNow()).rejects.toThrow(KvError);
  expect(alarms).toEqual([]);
});

test('runs the checks periodically, and only on the leader', async () => {
  const led = world({ 2: alike, 3: alike });
  led.monitor.start();
  for (let i = 0; i < 3; i++) {
    led.clock.advance(1_000);
    await settle();
  }
  // Each of the two peers gets three periodic requests, plus one for the compaction, which matches.
  expect(led.asked.map(({ revision }) => revision).sort()).toEqual([40, 40, 50, 50, 50, 50, 50, 50]);
  led.monitor.stop();
  led.clock.advance(60_000);
  expect(led.asked).toHaveLength(8);
  const follower = world({ 2: other, 3: other }, { leads: false });
  follower.monitor.start();
  follower.clock.advance(1_000);
  await settle();
  expect(follower.asked).toEqual([]);
});

test('compares compaction hashes until they match, and raises the alarm for a minority', async () => {
  const responses: Record<string, PeerHashResponse | Error> = { 2: alike, 3: new Error('silence') };
  const { monitor, alarms, asked, kept } = world(responses);
  await monitor.checkCompactions();
  await monitor.checkCompactions();
  expect(asked).toHaveLength(4);
  responses['3'] = alike;
  await monitor.checkCompactions();
  await monitor.checkCompactions();
  expect(asked).toHaveLength(6);
  kept.set(45, hashOf(7, 45));
  responses['3'] = other;
  await monitor.checkCompactions();
  expect(asked.at(-1)).toEqual({ revision: 45, ofCompaction: true });
  expect(alarms).toEqual(['3 CORRUPT']);
});

test('the initial check fails on a hash mismatch and ignores unreachable peers', async () => {
  await expect(world({ 2: alike, 3: other }).monitor.checkBeforeServing()).rejects.toThrow(StartError);
  await expect(world({ 2: alike, 3: other }).monitor.checkBeforeServing()).rejects.toThrow(
    'm1 found data inconsistency with peers: at revision 50 its hash differs from that of 3',
  );
  await world({ 2: alike }).monitor.checkBeforeServing();
});

test('keeps the 10 newest compaction hashes and skips one that cannot be computed', async () => {
  let compact: (revision: number) => void = () => {};
  const store = {
    onCompaction: (listener: (revision: number) => void) => {
      compact = listener;
    },
    hashKv: (revision: number) =>
      revision === 5 ? Promise.reject(new KvError('stopped')) : Promise.resolve(hashOf(revision, revision)),
  };
  const hashes = new CompactionHashes(store, silentLogger);
  for (let revision = 0; revision <= 14; revision++) compact(revision);
  await settle();
  expect(hashes.revisions()).toEqual([14, 13, 12, 11, 10, 9, 8, 7, 6, 4]);
  expect(hashes.get(14)).toEqual(hashOf(14, 14));
  expect(hashes.get(5)).toBeUndefined();
});
