/** Reads in the member's own thread equal their requests, and take the path that they should. */
import { isDeepStrictEqual } from 'node:util';
import { silentLogger } from '@quorate/base';
import fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { atomically, type Bytes, type CallOptions, type Namespace, open, type Quorate } from './index.ts';
import { nodePlatform } from './node-platform.ts';
import { openOn } from './open.ts';
import type { Platform } from './replicas/platform.ts';
import { scrape, withClientPort } from './testing/cache-hits.ts';

type Read = (space: Quorate | Namespace, call: CallOptions, revision: number) => Promise<unknown>;

const options = { inMemory: true, logger: silentLogger, ...withClientPort } as const;
const results = ['served', 'unconfirmed', 'invalid', 'large', 'memory', 'disk', 'stopped'];
/** A read with this option is never offered to the local store. */
const asRequest = { requireLeader: true };

let db: Quorate;
beforeAll(async () => {
  db = await open(options);
});
afterAll(() => db.close());

/** Returns how the local store has counted the reads of `run`. */
async function pathsOf(run: () => Promise<unknown>): Promise<Record<string, number>> {
  const before = await scrape(db);
  await run();
  const after = await scrape(db);
  const increases = results.map((result) => {
    const series = `quorate_local_store_reads_total{result="${result}"}`;
    return [result, after(series) - before(series)] as const;
  });
  return Object.fromEntries(increases.filter(([, increase]) => increase > 0));
}

async function all(items: AsyncIterable<unknown>): Promise<unknown[]> {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

describe('compared with a request', () => {
  const piece = fc.constantFrom<Bytes>('a', 'b', 'é', '\uFFFD', '\uD800', '\0', Buffer.of(0xff));
  const key = fc
    .array(piece, { maxLength: 2 })
    .map((all) =>
      all.every((one) => typeof one === 'string') ? all.join('') : Buffer.concat(all.map((one) => Buffer.from(one))),
    );
  const value = fc.constantFrom<Bytes>('', '1', '"é😀"', '\uFEFF{"a":"\uFFFD"}', '{', Buffer.of(0x22, 0xc3, 0x22));
  const format = fc.constantFrom(...(['text', 'json', 'bytes'] as 'json'[]));
  const optional = { requiredKeys: [] };
  const limit = fc.nat(3);
  const paging = fc.record(
    { limit, pageKeys: limit, reverse: fc.boolean(), after: key, start: key, end: key },
    optional,
  );
  const listing = fc.oneof(
    paging,
    paging.map(({ after: _after, start: _start, end: _end, ...rest }) => rest),
  );
  const prefix = fc.oneof(fc.constant(''), key);
  const range = fc.tuple(
    fc.oneof(fc.constant({}), fc.constant({ prefix: true }), fc.constant({ fromKey: true }), fc.record({ end: key })),
    fc.record(
      {
        limit: fc.integer({ min: -1, max: 3 }),
        keysOnly: fc.boolean(),
        countOnly: fc.boolean(),
        order: fc.constantFrom('ASCEND', 'DESCEND'),
      },
      optional,
    ),
  );
  const read = fc.oneof<fc.Arbitrary<Read>[]>(
    fc.tuple(format, key).map(
      ([as, key]): Read =>
        (space, call) =>
          space[as].get(key, call),
    ),
    fc.tuple(format, key).map(
      ([as, key]): Read =>
        (space, call) =>
          space[as].entry(key, call),
    ),
    fc.tuple(format, fc.array(key, { maxLength: 4 })).map(
      ([as, keys]): Read =>
        (space, call) =>
          space[as].getMany(keys, call),
    ),
    fc.tuple(format, prefix, listing).map(
      ([as, prefix, listing]): Read =>
        (space, call, revision) =>
          space[as].map(prefix, { ...listing, ...call, revision }).then((map) => [...map]),
    ),
    fc.tuple(format, prefix, listing).map(
      ([as, prefix, listing]): Read =>
        async (space, call, revision) => {
          const invalid: unknown[] = [];
          const onInvalid = (error: unknown): void => void invalid.push(describeError(error));
          return [await all(space[as].scan(prefix, { ...listing, ...call, revision, onInvalid })), invalid];
        },
    ),
    fc.tuple(prefix, listing).map(
      ([prefix, listing]): Read =>
        (space, call, revision) =>
          all(space.text.keys(prefix, { ...listing, ...call, revision })),
    ),
    prefix.map(
      (prefix): Read =>
        (space, call) =>
          space.text.count(prefix, call),
    ),
    fc.tuple(prefix, range).map(
      ([key, [bounds, rest]]): Read =>
        (space, call, revision) =>
          space.kv.get(key, { ...bounds, ...rest, revision }, call),
    ),
    key.map(
      (key): Read =>
        (space, call) =>
          space.kv.get(key, undefined, call),
    ),
  );
  const write = fc.record({ key, value: fc.option(value, { nil: undefined }), isLeased: fc.boolean() });
  const namespace = fc.constantFrom<Bytes[]>([], ['a'], ['é'], [Buffer.of(0xff)], ['a', Buffer.of(0xff)]);
  /** A revision relative to the current one, which may be compacted or in the future. */
  const offset = fc.option(fc.integer({ min: -12, max: 1 }), { nil: undefined, freq: 2 });

  function describeError(error: unknown): unknown {
    return { ...(error as object), name: (error as Error).name, message: (error as Error).message };
  }

  test('a local read has the same result or error', async () => {
    // The leader checkpoints a lease of over five minutes, and reads fall back while that entry is unapplied.
    const { id } = await db.lease.grant(120);
    onTestFinished(async () => void (await db.lease.revoke(id)));
    const property = fc.asyncProperty(
      namespace,
      fc.array(write, { maxLength: 12, size: 'max' }),
      fc.array(fc.tuple(read, offset), { minLength: 15, maxLength: 15 }),
      async (prefixes, writes, reads) => {
        const space = prefixes.reduce<Quorate | Namespace>((outer, prefix) => outer.namespace(prefix), db);
        await db.kv.compact((await db.kv.put('b', '0')).header.revision);
        for (const { key, value, isLeased } of writes.filter(({ key }) => key.length > 0))
          await (value === undefined ? space.kv.delete(key) : space.kv.put(key, value, isLeased ? { lease: id } : {}));
        const { header } = await db.kv.get('b');
        for (const [read, offset] of reads) {
          const revision = offset === undefined ? 0 : header.revision + offset;
          const local = await read(space, {}, revision).catch(describeError);
          const requested = await read(space, asRequest, revision).catch(describeError);
          if (!isDeepStrictEqual(local, requested)) expect(local).toEqual(requested);
        }
      },
    );
    const paths = await pathsOf(() => fc.assert(property, { numRuns: 100 }));
    expect(Object.keys(paths)).toEqual(['served', 'invalid']);
    expect(paths['served']).toBeGreaterThan(paths['invalid']!);
  });
});

describe('the path of a read', () => {
  let space: Namespace;
  beforeAll(async () => {
    space = db.namespace('paths/');
    await space.json.putAll(Array.from({ length: 2_500 }, (_, i) => [`n/${1_000 + i}`, i] as const));
    await space.text.putAll(Array.from({ length: 4 }, (_, i) => [`large/${i}`, 'x'.repeat(1_000_000)] as const));
  });

  const keys = Array.from({ length: 200 }, (_, i) => `n/${1_000 + i}`);

  test.each<[string, () => Promise<unknown>, Record<string, number>]>([
    ['get', () => space.json.get('n/1000', { timeoutMs: 1_000, signal: new AbortController().signal }), { served: 1 }],
    ['entry', () => space.json.entry('n/1000'), { served: 1 }],
    ['getMany of two batches', () => space.json.getMany(keys), { served: 2 }],
    ['map of three pages', () => space.json.map('n/'), { served: 3 }],
    ['scan', () => all(space.json.scan('n/10')), { served: 1 }],
    ['keys of large values', () => all(space.json.keys('large/')), { served: 1 }],
    ['count', () => space.json.count('n/'), { served: 1 }],
    ['update', () => space.json.update<number>('n/1000', (n = 0) => n), { served: 1 }],
    [
      'atomically',
      () =>
        atomically(
          space,
          async ({ json }) => [await json.get('n/1000'), await json.getMany(keys.slice(1, 3)), await json.map('n/11')],
          { readOnly: true },
        ),
      { served: 3 },
    ],
    [
      'prefetch',
      () => atomically(space, ({ json }) => json.get('n/1000'), { prefetch: keys.slice(0, 3) }),
      { served: 1 },
    ],
    ['a range of too many keys', () => space.kv.get('n/', { prefix: true }), { large: 1 }],
    ['a range of too many bytes', () => space.text.map('large/'), { large: 1 }],
    ['an empty key', () => expect(db.text.get('')).rejects.toMatchObject({ code: 'emptyKey' }), { invalid: 1 }],
    ['a read with requireLeader', () => space.json.get('n/1000', asRequest), {}],
    ['a serializable read', () => space.kv.get('n/1000', { serializable: true }), {}],
  ])('%s', async (_, read, expected) => {
    expect(await pathsOf(read)).toEqual(expected);
  });

  test('a burst of large lists holds only a bounded size while it waits for the event loop', async () => {
    const burst = (): Promise<unknown> => {
      const gets = Array.from({ length: 256 }, () => space.json.get('n/1000'));
      return Promise.all([...gets, ...Array.from({ length: 5 }, () => space.text.map('large/0'))]);
    };
    expect(await pathsOf(burst)).toEqual({ served: 258, memory: 3 });
  });
});

test('a corrupt row stops the member, even if reading it again would succeed', async () => {
  let corruptReads = 0;
  const onFatal = vi.fn();
  const adaptMember: Platform['adaptMember'] = ({ config, runtime }) => {
    const checksum: typeof runtime.checksum = (...args) =>
      (runtime.checksum(...args) ^ (corruptReads-- > 0 ? 1 : 0)) >>> 0;
    return { config, runtime: { ...runtime, checksum } };
  };
  await using member = await openOn({ ...nodePlatform, adaptMember }, { ...options, onFatal });
  await member.text.put('key', 'value');
  corruptReads = 1;
  await expect(member.text.get('key')).rejects.toThrow(/checksum/);
  await vi.waitFor(() => expect(onFatal).toHaveBeenCalledOnce());
});
