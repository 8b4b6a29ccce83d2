/** Repeated gets behave the same on every kind of handle, whether or not they need a request. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { setTimeout as sleep } from 'node:timers/promises';
import { testScale } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { atomically, type Bytes, Client, ClosedError, compare, op } from '../index.ts';
import { hitCountOf, hitsSeries, scrape, servedSeries, untilHit, withClientPort } from '../testing/cache-hits.ts';
import { type Handle, type HandleKind, handleKinds, type OpenHandle, openHandle } from '../testing/handles.ts';

/** The smaller runs on other versions of Node.js cover only the plain handle with and without a thread. */
const kinds: readonly HandleKind[] =
  testScale < 1 ? ['plain', 'thread'] : [...handleKinds, 'fleet replica with a seat', 'lease holder with a thread'];
const remoteKinds: readonly HandleKind[] = ['fleet replica without a seat', 'Client'];
const eventually = { timeout: 30_000 };
/** Allows leases of one second. */
const tuning = { heartbeatMs: 60, electionMs: 600 };

const handles = new Map<HandleKind, OpenHandle>();
beforeAll(async () => {
  const options = { ...withClientPort, localReads: true };
  await Promise.all(kinds.map(async (kind) => handles.set(kind, await openHandle(kind, tuning, options))));
});
afterAll(() => Promise.all([...handles.values()].map((handle) => handle.dispose())));

/** Returns the result of a repeated `read`, which makes no request if the handle has a member on its host. */
async function repeated<T>(kind: HandleKind, read: () => Promise<T>): Promise<T> {
  if (!remoteKinds.includes(kind)) return untilHit(handles.get(kind)!.member, read);
  await read();
  await read();
  return read();
}

// One test for all handles, so that their leases expire concurrently.
test('no handle returns a key after its lease has expired', async () => {
  const afterExpiry = async (kind: HandleKind): Promise<[HandleKind, unknown]> => {
    const { kv, text, lease } = handles.get(kind)!.db;
    // On a stalled host, the lease can expire before the first hit.
    await vi.waitFor(async () => {
      await kv.put('expiring', 'value', { lease: (await lease.grant(1)).id });
      expect(await repeated(kind, () => text.get('expiring'))).toBe('value');
    }, eventually);
    do await Promise.all([text.get('expiring'), sleep(50)]);
    while ((await kv.get('expiring')).count > 0);
    return [kind, await text.get('expiring')];
  };
  expect(await Promise.all(kinds.map(afterExpiry))).toEqual(kinds.map((kind) => [kind, undefined]));
});

describe.each(kinds)('%s', (kind) => {
  const hasHits = !remoteKinds.includes(kind);
  const hasLocalStore = hasHits && !kind.endsWith('thread') && kind !== 'shared non-owner';
  let db: Handle;
  let member: OpenHandle['member'];
  let other: Client;
  beforeAll(() => {
    ({ db, member } = handles.get(kind)!);
    other = new Client({ endpoints: [`127.0.0.1:${member.clientPorts[0]}`] });
    return () => other.close();
  });

  const repeatedGet = (key: Bytes): Promise<string | undefined> => repeated(kind, () => db.text.get(key));

  test('a read-only transaction that starts with a cached key sees a later write of another key', async () => {
    await db.text.put('cached', 'old');
    await repeatedGet('cached');
    for (const prefetch of [[], ['cached']]) {
      await other.json.put('later', prefetch.length);
      const seen = await atomically(db, async ({ text }) => [await text.get('cached'), await text.get('later')], {
        readOnly: true,
        prefetch,
      });
      expect(seen).toEqual(['old', String(prefetch.length)]);
    }
  });

  const always = [compare.version('absent', '=', 0)];
  const never = [compare.version('absent', '>', 0)];

  test.each<[string, (key: string, lease: bigint) => Promise<unknown>, string | undefined]>([
    ['a put', (key) => db.text.put(key, 'new'), 'new'],
    ['a put of an empty value', (key) => db.text.put(key, ''), ''],
    ['a delete', (key) => db.text.delete(key), undefined],
    ['a prefix delete', (key) => db.kv.delete(key.slice(0, -1), { prefix: true }), undefined],
    ['a deletePrefix', (key) => db.text.deletePrefix(key.slice(0, -1), { start: key }), undefined],
    ['a success branch', (key) => db.kv.txn({ compare: always, success: [op.put(key, 'new')] }), 'new'],
    ['a failure branch', (key) => db.kv.txn({ compare: never, failure: [op.delete(key)] }), undefined],
    ['a nested transaction', (key) => db.kv.txn({ success: [op.txn({ success: [op.put(key, 'new')] })] }), 'new'],
    ['a lease revocation', (_, lease) => db.lease.revoke(lease), undefined],
    ['a put in a namespace', (key) => db.namespace(key.slice(0, 3)).text.put(key.slice(3), 'new'), 'new'],
    ["another client's put", (key) => other.text.put(key, 'new'), 'new'],
  ])('returns the effect of %s', async (key, change, expected) => {
    const { id } = await db.lease.grant(600);
    await db.kv.put(key, 'old', { lease: id });
    expect(await repeatedGet(key)).toBe('old');
    await change(key, id);
    expect([await db.text.get(key), await db.text.get(key)]).toEqual([expected, expected]);
  });

  test('tells an absent key from an empty value', async () => {
    expect(await repeatedGet('created')).toBeUndefined();
    await db.text.create('created', '');
    expect([await db.text.get('created'), await repeatedGet('created')]).toEqual(['', '']);
  });

  test('keeps namespaces apart, and sees writes from outside them', async () => {
    const read = () => Promise.all([db.namespace('a/'), db.namespace('b/'), db].map(({ text }) => text.get('k')));
    await db.text.putAll(Object.entries({ 'a/k': 'a', 'b/k': 'b', k: 'root' }));
    expect(await repeated(kind, read)).toEqual(['a', 'b', 'root']);
    await db.text.put('a/k', 'new');
    expect(await read()).toEqual(['new', 'b', 'root']);
  });

  test('returns the changes of binary and long keys', async () => {
    const long = [127, 128, 16_383, 16_384, 16_385, 40_000].map((n) => 'k'.repeat(n));
    const keys = [Buffer.of(0), Buffer.of(0xff, 0xfe), 'ключ', ...long];
    const read = () => Promise.all(keys.map((key) => db.text.get(key)));
    for (const version of ['old', 'new']) {
      const values = keys.map((_, i) => `${version} ${i}`);
      await Promise.all(keys.map((key, i) => db.text.put(key, values[i]!)));
      expect([await read(), await repeated(kind, read)]).toEqual([values, values]);
    }
  });

  test('returns a value that has grown large', async () => {
    const large = 'x'.repeat(300_000);
    await db.text.putAll(Object.entries({ growing: 'small', small: 'small' }));
    const read = () => Promise.all([db.text.get('growing'), db.text.get('small')]);
    expect(await repeated(kind, read)).toEqual(['small', 'small']);
    await db.text.put('growing', large);
    expect(await repeated(kind, read)).toEqual([large, 'small']);
  });

  test('lets the caller overwrite the key that it passed and the value that it got', async () => {
    await db.text.put('owned', 'value');
    const read = async (): Promise<string[]> => {
      const key = Buffer.from('owned');
      const reading = Promise.all([db.bytes.get(key), db.bytes.get(key)]);
      key.fill(0);
      return (await reading).map((value) => {
        const text = String(value);
        value!.fill(0);
        return text;
      });
    };
    expect([await repeated(kind, read), await read()].flat()).toEqual(Array(4).fill('value'));
  });

  if (kind.endsWith('thread')) {
    test("lets the caller transfer a value's memory", async () => {
      await db.text.put('transferred', 'value');
      const read = async (): Promise<[string, number][]> => {
        const values = await Promise.all([db.bytes.get('transferred'), db.bytes.get('transferred')]);
        return values.map((value) => {
          const moved = structuredClone(value!, { transfer: [value!.buffer as ArrayBuffer] });
          return [String(Buffer.from(moved)), value!.length];
        });
      };
      expect([await repeated(kind, read), await read()].flat()).toEqual(Array(4).fill(['value', 0]));
    });
  }

  // With hits, some of 300 gets have to wait for the event loop.
  const manyGets = hasHits ? 300 : 2;

  test('rejects gets that are aborted right after the call', async () => {
    await repeatedGet('aborted');
    const read = (): Promise<unknown> => {
      const controller = new AbortController();
      const reading = db.text.get('aborted', { signal: controller.signal });
      controller.abort('superseded');
      return reading.catch((reason: unknown) => reason);
    };
    const reasons = await repeated(kind, () => Promise.all(Array.from({ length: manyGets }, read)));
    expect(new Set(reasons)).toEqual(new Set(['superseded']));
  });

  test('traces each get once', async () => {
    const phases = ['start', 'end', 'asyncStart', 'asyncEnd'];
    let events: object[] = [];
    for (const phase of [...phases, 'error']) {
      const subscriber = (event: unknown): void => void events.push({ phase, ...(event as object) });
      subscribe(`tracing:quorate:call:${phase}`, subscriber);
      onTestFinished(() => void unsubscribe(`tracing:quorate:call:${phase}`, subscriber));
    }
    const read = async (): Promise<object[]> => {
      events = [];
      await db.text.get('traced');
      return [...events];
    };
    const method = 'etcdserverpb.KV/Range';
    const isEmbedded = hasHits && kind !== 'shared non-owner';
    expect(await repeated(kind, read)).toEqual(phases.map((phase) => ({ phase, method, isEmbedded })));
  });

  test('lets timers fire during a loop of gets', async () => {
    await repeatedGet('loop');
    let hasFired = false;
    setTimeout(() => (hasFired = true), 1);
    // Without yielding, the loop would still end when the lease does, so it has a limit.
    for (let i = 0; i < 20_000 && !hasFired; i++) await db.text.get('loop');
    expect(hasFired).toBe(true);
  });

  if (kind === 'plain' || kind === 'thread') {
    test('counts each hit as a range request', async () => {
      const labels = 'grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"';
      const hits = hasLocalStore ? servedSeries : hitsSeries;
      const series = [
        ...['started', 'msg_received', 'msg_sent'].map((name) => `grpc_server_${name}_total{${labels}}`),
        `grpc_server_handled_total{grpc_code="OK",${labels}}`,
        'etcd_server_request_duration_seconds_count{success="true",type="Range"}',
        'etcd_server_range_duration_seconds_count{success="true"}',
        'etcd_mvcc_range_total',
        'quorate_local_reads_total{result="local"}',
        hits,
      ];
      const increases = async (): Promise<Record<string, number>> => {
        // A thread reports its reads with the next renewal.
        await sleep(hasLocalStore ? 0 : 250);
        const before = await scrape(member);
        for (let i = 0; i < 50; i++) await db.text.get('counted');
        await sleep(hasLocalStore ? 0 : 250);
        const after = await scrape(member);
        return Object.fromEntries(series.map((name) => [name, after(name) - before(name)]));
      };
      const measured = await vi.waitFor(async () => {
        const found = await increases();
        expect(found[hits]).toBe(50);
        return found;
      }, eventually);
      expect(measured).toEqual(Object.fromEntries(series.map((name) => [name, 50])));
    });
  }

  if (!hasHits) {
    test('has no hits', async () => {
      await repeatedGet('uncached');
      expect(await hitCountOf(member)).toBe(0);
    });
  }

  // This test runs last.
  test('rejects gets with ClosedError while and after it closes', async () => {
    await repeatedGet('closing');
    const closing = db.close();
    await expect(db.text.get('closing')).rejects.toBeInstanceOf(ClosedError);
    await closing;
    await expect(db.text.get('closing')).rejects.toBeInstanceOf(ClosedError);
  });
});
