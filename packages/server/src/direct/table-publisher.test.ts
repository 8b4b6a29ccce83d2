import { silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { InternalRaftRequest, PutRequest } from '@quorate/proto';
import { expect, test } from 'vitest';
import type { LeaseStart } from '../consensus/read-lease.ts';
import { KeyTable } from './key-table.ts';
import { TablePublisher, type TablePublisherOptions } from './table-publisher.ts';

const putOf = (key: string): Buffer =>
  InternalRaftRequest.encode(InternalRaftRequest.create({ put: PutRequest.create({ key: Buffer.from(key) }) }));

/** Publishes the table of an empty store, on a follower that has a read lease and has applied nothing. */
async function follower() {
  const log: Buffer[] = [];
  const rawNode = {
    isOwnQuorum: false,
    hasPendingSnapshot: false,
    get lastIndex() {
      return log.length;
    },
    entries: (lo: number, hi: number) => log.slice(lo - 1, hi - 1).map((data, i) => ({ index: lo + i, type: 0, data })),
  };
  const lease = { renew: () => {}, latest: { sentMs: 0, sentWallMs: 0 } as LeaseStart | undefined };
  const store = {
    keyCount: 0,
    currentRevision: 1,
    compactRevision: 0,
    onChanges: () => () => {},
    visitCurrent: () => undefined,
  };
  const publisher = new TablePublisher({
    runtime: { clock: new ManualClock(), meter: silentMeter, random: { below: () => 1 } },
    rawNode,
    live: { appliedIndex: 0, current: { store, backend: {} } },
    lease,
    isLearner: () => false,
    onReads: () => {},
    hasThread: true,
  } as unknown as TablePublisherOptions);
  const table = new KeyTable((await publisher.renew({ getCount: 0, txnCount: 0, keyCount: 0 })).buffer!);
  /** Returns what a reader finds after the next Raft turn. */
  const find = (key: string): string => {
    publisher.publish();
    const state = table.begin();
    return state.sentMs === 0 ? table.find(table.hashOf(key), state, { main: 0, sub: 0, place: 0 }) : 'no lease';
  };
  return { log, rawNode, lease, find };
}

test('marks the keys of entries that replace those of a deposed leader', async () => {
  const { log, lease, find } = await follower();
  const { latest } = lease;
  log.push(putOf('a'));
  const results = [find('a'), find('b')];
  lease.latest = undefined;
  results.push(find('b'));
  log[0] = putOf('b');
  lease.latest = latest;
  expect([...results, find('b')]).toEqual(['unknown', 'missing', 'no lease', 'unknown']);
});

test('marks all keys for a pending entry that changes more than keys', async () => {
  const { log, find } = await follower();
  const before = find('a');
  log.push(InternalRaftRequest.encode(InternalRaftRequest.create({ authEnable: {} })));
  expect([before, find('a')]).toEqual(['missing', 'unknown']);
});

test('clears the lease while a snapshot is replacing the log', async () => {
  const { rawNode, find } = await follower();
  const before = find('a');
  rawNode.hasPendingSnapshot = true;
  expect([before, find('a')]).toEqual(['missing', 'no lease']);
});
