/** The key-value calls of an embedded member, beside SQLite. Rows call `json` unless they name another API. */
import { count } from '../../common/format.ts';
import { below, Data, listOf, unique } from '../data.ts';
import { checkCount, type RepeatedRow, type Row, type Suite, withCallers } from '../suite.ts';
import { openStore, type Store } from './embedded-stores.ts';

interface Loaded {
  readonly store: Store;
  readonly data: Data;
  hasReadAllKeys?: boolean;
}

/** Reads come first, because writes change the order of the rows on disk, and add keys. */
const reads: Row<Loaded>[] = [
  ...withCallers(
    100,
    hotGet('text.get', 10_000, (store, key) => store.get(key)),
  ),
  { ...hotGet('get', 1_000, (store, key) => store.json.get(key)), warmUpCallers: 100 },
  ...withCallers(
    100,
    anyGet('text.get', (store, key) => store.get(key)),
  ),
  ...withCallers(
    100,
    anyGet('get', (store, key) => store.json.get(key)),
  ),
  { ...anyGet('kv.get', (store, key) => store.getUncached(key)), warmUpCallers: 100 },
  ...sized('getMany', [10, 100, 1_000], async ({ store, data }, size) => {
    const values = await store.json.getMany(listOf(size, () => data.key()));
    return values.filter((value) => value !== undefined).length;
  }),
  ...sized('count', [100, 10_000], ({ store, data }, size) => store.json.count(data.prefix(size))),
  ...sized('keys', [100, 10_000], ({ store, data }, size) => store.json.listKeys(data.prefix(size))),
  {
    name: 'map 10, 100 hot prefixes',
    warmUpCallers: 10,
    call: async ({ store, data }) => checkCount((await store.json.map(data.prefix(10, 1_000))).size, 10),
  },
  ...sized('map', [10, 10_000], async ({ store, data }, size) => (await store.json.map(data.prefix(size))).size),
  ...sized('follow, load', [10, 10_000], ({ store, data }, size) => store.json.follow(data.prefix(size))),
];

const writes: Row<Loaded>[] = [
  ...withCallers<Loaded>(100, { name: 'text.put', call: ({ store, data }) => store.put(data.key(), data.text()) }),
  ...withCallers<Loaded>(100, { name: 'put', call: ({ store, data }) => store.json.put(data.key(), data.value()) }),
  {
    name: 'put with ttl',
    warmUpCallers: 100,
    call: ({ store, data }) => store.json.put(data.key(), data.value(), 3_600),
  },
  { name: 'update', warmUpCallers: 100, call: ({ store, data }) => store.json.update(data.key(), () => data.value()) },
  {
    name: 'atomically, two keys',
    warmUpCallers: 100,
    call: ({ store, data }) => store.json.swap(data.key(), data.key()),
  },
  {
    name: 'putAll 1,000 existing keys',
    call({ store, data }) {
      const start = below(data.keys.length - 1_000);
      return store.json.putAll(data.keys.slice(start, start + 1_000).map((key) => [key, data.value()]));
    },
  },
  { name: 'putAll 100', call: ({ store, data }) => store.json.putAll(data.entries(`${unique('new/')}/`, 100)) },
  largePutAll('putAll 20,000'),
  largePutAll('putAll 20,000 with ttl', 3_600),
  {
    name: 'deletePrefix 10,000',
    async prepare({ store, data }) {
      await store.json.putAll(data.entries('old/', 10_000));
      return { run: async () => checkCount(await store.json.deletePrefix('old/'), 10_000) };
    },
  },
  {
    name: 'watch, catch up 10,000',
    async prepare({ store, data }) {
      const replay = await store.json.record('log/', data.entries('log/', 10_000));
      return { run: async () => checkCount(await replay(), 10_000) };
    },
  },
];

export const embedded: Suite<Loaded> = {
  name: 'embedded',
  peer: 'sqlite',
  defaultSetups: ['owner', 'thread', 'second'],
  optionalSetups: ['unshared', 'cluster', 'tuned-sqlite', 'lmdb'],
  async open(options) {
    const [store, data] = [await openStore(options), new Data(options)];
    await data.load(store.putAll);
    // Puts pay for updating the key table only after the first get.
    await store.get(data.key());
    return { store, data };
  },
  // Large values come last, because they displace the other rows from the caches.
  rows: [...reads, ...writes, keysOfValues('32 B', 32), keysOfValues('32 KiB', 32 * 1024)],
};

type Get = (store: Store, key: string) => unknown;

function hotGet(call: string, among: number, get: Get): RepeatedRow<Loaded> {
  return {
    name: `${call}, ${count(among)} hot keys`,
    // Direct reads begin only once the member has built its key table, so one pass would leave cold keys.
    async setUp({ store, data }) {
      for (let at = 0; at < 3 * among; at += 100)
        await Promise.all(listOf(100, (i) => get(store, data.keys[(at + i) % among]!)));
    },
    call: ({ store, data }) => get(store, data.key(among)),
    check: checkFound,
  };
}

function anyGet(call: string, get: Get): RepeatedRow<Loaded> {
  const name = `${call}, any key`;
  return { name, setUp: readAllKeys, call: ({ store, data }) => get(store, data.key()), check: checkFound };
}

/** The first read of a row faults its page in, and a warm-up of seconds reaches only a part of a large store. */
async function readAllKeys(loaded: Loaded): Promise<void> {
  if (loaded.hasReadAllKeys) return;
  const { store, data } = loaded;
  for (let at = 0; at < data.keys.length; at += 100)
    await Promise.all(data.keys.slice(at, at + 100).map((key) => store.get(key)));
  loaded.hasReadAllKeys = true;
}

function checkFound(value: unknown): void {
  if (value === undefined) throw new Error('a key is missing');
}

/** Returns a row for each size. `read` returns the number of keys that it found. */
function sized(
  name: string,
  sizes: readonly number[],
  read: (loaded: Loaded, size: number) => number | Promise<number>,
): Row<Loaded>[] {
  return sizes.map((size) => ({
    name: `${name} ${count(size)}`,
    warmUpCallers: Math.ceil(100 / size),
    call: async (loaded) => checkCount(await read(loaded, size), size),
  }));
}

function largePutAll(name: string, ttl?: number): Row<Loaded> {
  return {
    name,
    prepare({ store, data }) {
      const entries = data.entries(`${unique('new/')}/`, 20_000);
      return { run: () => store.json.putAll(entries, ttl) };
    },
  };
}

function keysOfValues(label: string, valueBytes: number): Row<Loaded> {
  const prefix = `sized/${valueBytes}/`;
  return {
    name: `keys 1,000, values of ${label}`,
    setUp: ({ store }) => store.json.putAll(listOf(1_000, (i) => [prefix + i, 'v'.repeat(valueBytes - 2)])),
    call: async ({ store }) => checkCount(await store.json.listKeys(prefix), 1_000),
  };
}
