import { expect, test } from 'vitest';
import { type IndexEntry, QueueKeys } from './keys.ts';
import { findOldest, type OldestJob } from './oldest-job.ts';

const keys = new QueueKeys('mäil');
const nowMs = 1_000_000;

function job(id: string, atMs: number, priority = 0, state: IndexEntry['state'] = 'ready'): IndexEntry {
  return { state, priority, atMicros: atMs * 1_000, id };
}

/** Searches a fake store that holds these index entries, and counts the keys that it returns. */
async function search(entries: readonly IndexEntry[]): Promise<{ oldest: OldestJob | undefined; keysRead: number }> {
  const stored = entries.map((entry) => keys.index(entry)).sort();
  let keysRead = 0;
  const oldest = await findOldest(keys, nowMs, async (state, from) => {
    const [key, next] = stored.filter((one) => one >= from && one.startsWith(keys.list(state)));
    if (key !== undefined) keysRead++;
    return { key, more: next !== undefined };
  });
  return { oldest, keysRead };
}

test('finds an old low-priority job behind a large backlog by reading one key per priority', async () => {
  const backlog = Array.from({ length: 5_000 }, (_, i) => job(`new-${i}`, 500 + i, 7));
  expect(await search([...backlog, job('größe', 100, -3), job('later', 200, -3), job('last', 300, -4_999)])).toEqual({
    oldest: { id: 'größe', readyAtMs: 100, isExact: true },
    keysRead: 3,
  });
});

test('counts a delayed job as waiting only once it is due', async () => {
  expect((await search([job('future', nowMs + 1, 0, 'delayed')])).oldest).toBeUndefined();
  expect((await search([job('due', 100, 0, 'delayed'), job('ready', 200)])).oldest).toEqual({
    id: 'due',
    readyAtMs: 100,
    isExact: true,
  });
});

test('stops after ten priorities and marks the result as inexact', async () => {
  const jobs = Array.from({ length: 50 }, (_, i) => job(`job-${i}`, 1_000 - i, -i));
  expect(await search(jobs)).toEqual({ oldest: { id: 'job-9', readyAtMs: 991, isExact: false }, keysRead: 10 });
});
