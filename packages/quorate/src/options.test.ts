import { expect, test } from 'vitest';
import { open } from './open.ts';
import { memberConfigOf, type OpenOptions, parseOpenOptions, type Tuning } from './options.ts';

function configOf(tuning: object) {
  return memberConfigOf(parseOpenOptions({ inMemory: true, tuning }));
}

test.each(['backendBatchLimit', 'compactionBatchLimit', 'maxRequestBytes'])('0 selects the default of %s', (name) => {
  for (const zero of [0, '0', 0n]) expect(configOf({ [name]: zero })).toEqual(configOf({}));
});

test.each<Tuning>([
  { snapshotCount: 0, snapshotCatchUpEntries: 0, backendBatchIntervalMs: 0, compactionSleepMs: 0 },
  { watchProgressIntervalMs: 0, walSegmentBytes: 0, maxTxnOps: 0, keptLogBytes: 0 },
  { heartbeatMs: 0.5, electionMs: 1, backendBatchLimit: 0.5, quotaBackendBytes: -1, walSegmentBytes: 4_096 },
  { electionMs: 3_600_000, snapshotCount: Infinity, backendBatchLimit: Infinity, maxRequestBytes: Infinity },
])('keeps values that a member can run with, even if kvd does not: %o', (tuning) => {
  expect(configOf(tuning)).toMatchObject(tuning);
});

test.each<[Tuning, string]>([
  [{ backendBatchLimit: -1 }, 'backendBatchLimit must be above 0, not -1'],
  [{ compactionBatchLimit: 0.5 }, 'compactionBatchLimit must be at least 1, not 0.5'],
  [{ maxRequestBytes: -1 }, 'maxRequestBytes must be above 0, not -1'],
  [{ walSegmentBytes: Infinity }, 'walSegmentBytes must be at most 1099511627776, not Infinity'],
])('rejects %o', (tuning, message) => {
  expect(() => configOf(tuning)).toThrow(new TypeError(message));
});

test.each<Tuning>([{ electionMs: Number.MAX_SAFE_INTEGER }, { electionMs: Infinity, heartbeatMs: 0.01 }])(
  'runs with an election timeout that never expires: %o',
  async (tuning) => {
    await using db = await open({ inMemory: true, tuning });
    await db.text.put('key', 'value');
    expect(await db.text.get('key')).toBe('value');
  },
);

test('maxRequestBytes limits the requests of clients, but not those of the member', async () => {
  await using db = await open({ inMemory: true, tuning: { maxRequestBytes: 1 } });
  await expect(db.text.put('key', 'value')).rejects.toMatchObject({ code: 'requestTooLarge' });
  expect(await db.text.get('key')).toBeUndefined();
});

test('runs with a fractional count and an infinite progress interval', async () => {
  const tuning = { snapshotCatchUpEntries: 2.5, watchProgressIntervalMs: Infinity };
  await using db = await open({ inMemory: true, tuning });
  await using watcher = db.watch('key', { progressNotify: true });
  expect((await watcher.created).revision).toBe(1);
  expect(configOf(tuning).snapshotCatchUpEntries).toBe(2);
});

test.each([
  [{ tuning: { memory: 512 } }, 'tuning has no option "memory"; it is called memoryBudgetBytes'],
  [{ tuning: { rowCacheBytes: 0 } }, 'tuning has no option "rowCacheBytes"'],
  [{ memoryBudgetBytes: 512 }, 'open has no option "memoryBudgetBytes"; it belongs in tuning'],
  [{ tuning: { quotaBackendBytes: false } }, 'quotaBackendBytes must be a number, not false'],
  [
    { tuning: { autoCompaction: { mode: 'periodic', periodMs: 1, revisions: 1 } } },
    'autoCompaction must be true, false,',
  ],
  [{ tuning: { autoCompaction: { mode: 'revision', revisions: 1, keep: 1 } } }, 'autoCompaction has no option "keep"'],
  [{ tuning: { autoCompaction: { mode: 'revision', revisions: 1, versionsMax: 9 } } }, 'versionsMax has no effect'],
  [{ tuning: { autoCompaction: { mode: 'revision', revisions: 1, versionBytesMax: 9 } } }, 'versionBytesMax has no'],
  [{ cluster: { state: 'Existing' } }, "state must be one of new, existing, not 'Existing'"],
  [{ auth: true }, /^open has no option "auth"; .* call db\.auth\.enable\(\)$/],
  [{ password: 'p' }, /^open has no option "password"; .* call db\.auth\.enable\(\)$/],
  [{ tls: {} }, 'open has no option "tls"; use certFile and keyFile'],
  [{ peerSecret: 's' }, 'open has no option "peerSecret"; write the secret to a file, and set cluster.peerSecretFile'],
  [{ cluster: { peerSecret: 's' } }, 'cluster has no option "peerSecret"; write the secret to a file'],
])('rejects %j, which would have no effect', (own, message) => {
  expect(() => parseOpenOptions({ inMemory: true, ...own } as OpenOptions)).toThrow(message);
});
