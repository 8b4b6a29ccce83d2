/** Checks that the cache adapters apply unawaited writes in the order of their calls, on a real member. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { KvError } from '@quorate/proto';
import { open, type Quorate } from '@quorate/quorate';
import { KeyvStore } from '@quorate/recipes/keyv';
import { quorateDriver } from '@quorate/recipes/unstorage';
import { createStorage } from 'unstorage';
import { describe, expect, onTestFinished, test, vi } from 'vitest';

interface Adapter {
  get(key: string): Promise<unknown>;
  set(key: string, value: string, ttlMs?: number): Promise<unknown>;
  delete(key: string): Promise<unknown>;
  clear(): Promise<unknown>;
}

const adapters: Record<string, (db: Quorate) => Adapter> = {
  KeyvStore: (db) => new KeyvStore(db),
  'KeyvStore with useKeyPrefix: false': (db) => Object.assign(new KeyvStore(db), { namespace: 'pages' }),
  quorateDriver: (db) => {
    const storage = createStorage({ driver: quorateDriver(db) });
    return {
      get: async (key) => (await storage.getItem(key)) ?? undefined,
      set: (key, value, ttlMs = 0) => storage.setItem(key, value, { ttl: ttlMs / 1_000 }),
      delete: (key) => storage.removeItem(key),
      clear: () => storage.clear(),
    };
  },
};

const logger = { debug() {}, info() {}, warn() {}, error() {} };

async function openMember(tuning = {}): Promise<Quorate> {
  const db = await open({ inMemory: true, tuning, logger });
  onTestFinished(() => db.close());
  return db;
}

/** Holds back the next lease grant until the returned function is called. */
function stallNextGrant({ lease }: Quorate): () => void {
  const grant = lease.grantFixed.bind(lease);
  let resume!: () => void;
  const resumed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  vi.spyOn(lease, 'grantFixed').mockImplementationOnce((...args) => resumed.then(() => grant(...args)));
  return resume;
}

describe.for(Object.entries(adapters))('%s', ([, adapterOf]) => {
  test('the last of any three writes wins', async () => {
    const store = adapterOf(await openMember());
    const writes: [name: string, send: (value: string) => Promise<unknown>][] = [
      ['set', (value) => store.set('k', value)],
      ['set with an own lease', (value) => store.set('k', value, 19_000)],
      ['set with a shared lease', (value) => store.set('k', value, 600_000)],
      ['delete', () => store.delete('k')],
      ['clear', () => store.clear()],
    ];
    for (const calls of writes.flatMap((a) => writes.flatMap((b) => writes.map((c) => [a, b, c])))) {
      await Promise.all(calls.map(([, send], i) => send(`value ${i}`)));
      const names = calls.map(([name]) => name);
      expect(await store.get('k'), names.join(', ')).toBe(names[2]!.startsWith('set') ? 'value 2' : undefined);
    }
  });

  test('a failed grant neither blocks nor reorders the other writes', async () => {
    const db = await openMember();
    const store = adapterOf(db);
    const first = store.set('k', 'old', 19_000);
    vi.spyOn(db.lease, 'grantFixed').mockRejectedValueOnce(new KvError('noSpace'));
    const results = await Promise.allSettled([first, store.set('other', 'lost', 19_000), store.delete('k')]);
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    expect([await store.get('k'), await store.get('other')]).toEqual([undefined, undefined]);
  });

  test('a write does not wait for the response to an earlier one', async () => {
    const db = await openMember();
    const store = adapterOf(db);
    const never = new Promise<never>(() => {});
    const stuck = [vi.spyOn(db.kv, 'put'), vi.spyOn(db.kv, 'txn')].map((spy) =>
      spy.mockImplementation(() => {
        for (const one of stuck) one.mockRestore();
        return never;
      }),
    );
    void store.set('k', 'first', 19_000);
    await store.set('k', 'second', 19_000);
    expect(await store.get('k')).toBe('second');
  });

  test('a stalled grant delays no other write', async () => {
    const db = await openMember();
    const store = adapterOf(db);
    await store.set('deleted', 'old');
    const resume = stallNextGrant(db);
    const stalled = store.set('k', 'old', 19_000);
    await Promise.all([store.set('plain', 'new'), store.set('ttl', 'new', 19_000), store.delete('deleted')]);
    await store.set('k', 'new', 19_000);
    resume();
    await stalled;
    const values = await Promise.all(['k', 'plain', 'ttl', 'deleted'].map((key) => store.get(key)));
    expect(values).toEqual(['new', 'new', 'new', undefined]);
    // The lease of the skipped set is revoked.
    expect((await db.lease.list()).leases).toHaveLength(2);
  });

  test.for(['k', 'other'])('closing the member keeps a delete that follows a set of %s', async (key) => {
    const dataDir = mkdtempSync(join(tmpdir(), 'quorate-adapter-order-'));
    onTestFinished(() => rmSync(dataDir, { recursive: true }));
    const db = await open({ dataDir, logger });
    const store = adapterOf(db);
    await store.set('k', 'old');
    const resume = stallNextGrant(db);
    const calls = Promise.allSettled([store.set(key, 'new', 19_000), store.delete('k')]);
    await new Promise(setImmediate);
    await db.close();
    resume();
    await calls;
    const reopened = await open({ dataDir, logger });
    onTestFinished(() => reopened.close());
    expect(await adapterOf(reopened).get('k')).toBeUndefined();
  });

  test('a set is stored if the write that overtook it fails', async () => {
    const store = adapterOf(await openMember());
    const results = await Promise.allSettled([store.set('k', 'small', 19_000), store.set('k', 'x'.repeat(3_000_000))]);
    expect(results).toMatchObject([{ status: 'fulfilled' }, { reason: { code: 'requestTooLarge' } }]);
    expect(await store.get('k')).toBe('small');
  });

  test('a delete succeeds in a full store while sets are being rejected', async () => {
    const store = adapterOf(await openMember({ quotaBackendBytes: 1_200_000 }));
    const value = 'x'.repeat(100_000);
    const fill = async (): Promise<void> => {
      for (let i = 0; i < 20; i++) await store.set(`k${i}`, value);
    };
    await expect(fill()).rejects.toMatchObject({ code: 'noSpace' });
    const sets = Promise.allSettled(Array.from({ length: 20 }, (_, i) => store.set(`new${i}`, value + value, 19_000)));
    await store.delete('k0');
    expect(await store.get('k0')).toBeUndefined();
    expect(await sets).toMatchObject(Array(20).fill({ reason: { code: 'noSpace' } }));
  });
});
