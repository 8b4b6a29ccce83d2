import { MiniCluster } from '@quorate/client/testing';
import { expect, test } from 'vitest';
import { QueueKeys } from '../queue/keys.ts';
import { OutcomeStore } from './outcome-store.ts';

const end = { status: 'completed', dueMs: 0, atMs: 0, attempt: 1, token: 3 } as const;

/** Creates the schedule at revision 2, and claims a run at revision 3. */
function withSchedule(): MiniCluster {
  const cluster = new MiniCluster();
  cluster.put('queue/q/last-run', '{}');
  cluster.put('claim', '');
  return cluster;
}

test('stores nothing for a schedule that was removed', async () => {
  const cluster = new MiniCluster();
  await new OutcomeStore(cluster.client(), new QueueKeys('q')).record(end);
  expect(cluster.state).toEqual({});
});

test('stores nothing for an attempt from before a removal, once the schedule is declared again', async () => {
  const cluster = withSchedule();
  const db = cluster.client();
  await db.kv.delete('queue/q/', { prefix: true });
  cluster.put('queue/q/last-run', '{}');
  const store = new OutcomeStore(db, new QueueKeys('q'));
  await store.record(end);
  expect(await store.read({})).toBeUndefined();
});

test('ignores the late report of an earlier attempt', async () => {
  const cluster = withSchedule();
  const store = new OutcomeStore(cluster.client(), new QueueKeys('q'));
  cluster.put('claim', '');
  await store.record({ ...end, token: cluster.revision });
  await store.record({ ...end, status: 'failed' });
  expect(await store.read({})).toMatchObject({ status: 'completed', failedRuns: 0 });
});

test.each(['failed', 'retrying'] as const)('ignores the status %s after the final one of a claim', async (status) => {
  const cluster = withSchedule();
  const store = new OutcomeStore(cluster.client(), new QueueKeys('q'));
  await store.record({ ...end, status: 'failed' });
  await store.record({ ...end, status });
  expect(await store.read({})).toMatchObject({ status: 'failed', failedRuns: 1 });
});

test.each(['not JSON', 'null', JSON.stringify({ ...end, failedRuns: 0, token: 1e9 })])(
  'replaces an invalid record, or one from another cluster: %s',
  async (text) => {
    const cluster = withSchedule();
    cluster.put('queue/q/last-outcome', text);
    const store = new OutcomeStore(cluster.client(), new QueueKeys('q'));
    await store.record({ ...end, status: 'failed' });
    expect(await store.read({})).toMatchObject({ status: 'failed', failedRuns: 1 });
  },
);
