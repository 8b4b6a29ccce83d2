/** Opens the in-process stores that the `one-member` benchmark calls. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { loadSqlite } from '../common/sqlite.ts';

export type StoreOptions =
  | MemberOptions
  | { readonly store: 'sqlite' | 'tuned-sqlite' | 'lmdb'; readonly dataDir: string };

interface MemberOptions {
  readonly store: 'quorate';
  readonly dataDir: string;
  /** The path of a checkout's `quorate` module. */
  readonly library: string;
  readonly shared?: boolean;
  readonly thread?: boolean;
  /** Reads with `kv.get`, which bypasses the read cache, instead of `text.get`. */
  readonly usesKvGet?: boolean;
  /** Makes the member a one-member cluster that listens for peers on this port. */
  readonly peerPort?: number;
}

/** Each method may be synchronous. A write is on disk once it has returned or resolved. */
export interface Store {
  get(key: string): unknown;
  put(key: string, value: string): unknown;
  putAll(entries: readonly [key: string, value: string][]): unknown;
  /** Calls that parse and serialize their values. Plain lmdb has none. */
  readonly json?: {
    get(key: string): unknown;
    getMany(keys: string[]): unknown;
    map(prefix: string): unknown;
    putWithTtl(key: string, value: unknown): unknown;
    update(key: string, change: (value: unknown) => unknown): unknown;
    /** Exchanges the values of two keys in one transaction. */
    swap(one: string, other: string): unknown;
  };
}

export async function openStore(options: StoreOptions): Promise<Store> {
  if (options.store === 'quorate') return openMember(options);
  mkdirSync(options.dataDir, { recursive: true });
  return options.store === 'lmdb'
    ? openLmdb(options.dataDir)
    : openSqlite(options.dataDir, options.store === 'tuned-sqlite');
}

async function openMember(options: MemberOptions): Promise<Store> {
  const { library, dataDir, shared = false, thread, usesKvGet, peerPort } = options;
  const { atomically, open } = (await import(pathToFileURL(library).href)) as typeof import('quorate');
  const cluster = peerPort === undefined ? {} : { cluster: { members: { default: `http://127.0.0.1:${peerPort}` } } };
  const tuning = { quotaBackendBytes: 8 * 1024 ** 3 };
  const db = await open({ dataDir, shared, tuning, ...cluster, ...(thread ? { thread } : {}) });
  const { text, json, kv } = db;
  return {
    get: usesKvGet ? (key) => kv.get(key) : (key) => text.get(key),
    put: (key, value) => text.put(key, value),
    putAll: (entries) => text.putAll(entries),
    json: {
      get: (key) => json.get(key),
      getMany: (keys) => json.getMany(keys),
      map: (prefix) => json.map(prefix),
      putWithTtl: (key, value) => json.put(key, value, { ttl: 3_600 }),
      update: (key, change) => json.update(key, change),
      swap: (one, other) =>
        atomically(db, async (txn) => {
          const [first, second] = await Promise.all([txn.json.get(one), txn.json.get(other)]);
          txn.json.put(one, second);
          txn.json.put(other, first);
        }),
    },
  };
}

function openSqlite(dataDir: string, isTuned: boolean): Store {
  const db = new (loadSqlite().DatabaseSync)(join(dataDir, 'db'));
  // A member also locks its directory and maps its store. Without the lock, every read takes file locks.
  if (isTuned) db.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA mmap_size = 2000000000');
  // The default page cache of 2 MB would be smaller than the data.
  db.exec(`
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = FULL;
    PRAGMA cache_size = -524288;
    CREATE TABLE kv (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
  `);
  const select = db.prepare('SELECT value FROM kv WHERE key = ?');
  const upsert = db.prepare('INSERT INTO kv VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value');
  const range = db.prepare('SELECT key, value FROM kv WHERE key >= ? AND key < ? ORDER BY key');
  const get = (key: string): unknown => JSON.parse(select.get(key)!.value);
  const put = (key: string, value: unknown): unknown => upsert.run(key, JSON.stringify(value));
  const transaction = (work: () => void): void => {
    db.exec('BEGIN');
    work();
    db.exec('COMMIT');
  };
  return {
    get: (key) => select.get(key)?.value,
    put: (key, value) => upsert.run(key, value),
    putAll: (entries) =>
      transaction(() => {
        for (const [key, value] of entries) upsert.run(key, value);
      }),
    json: {
      get,
      getMany: (keys) => keys.map(get),
      map(prefix) {
        const map = new Map<string, unknown>();
        for (const { key, value } of range.all(prefix, `${prefix}~`)) map.set(key, JSON.parse(value));
        return map;
      },
      // SQLite has no expiry.
      putWithTtl: put,
      update: (key, change) => transaction(() => put(key, change(get(key)))),
      swap: (one, other) =>
        transaction(() => {
          const [first, second] = [get(one), get(other)];
          put(one, second);
          put(other, first);
        }),
    },
  };
}

async function openLmdb(dataDir: string): Promise<Store> {
  const { open } = await import('lmdb');
  // With overlapping syncs, a put would resolve before it is on disk.
  const db = open<string, string>({ path: join(dataDir, 'db'), encoding: 'string', overlappingSync: false });
  return {
    get: (key) => db.get(key),
    put: (key, value) => db.put(key, value),
    putAll: (entries) => Promise.all(entries.map(([key, value]) => db.put(key, value))),
  };
}
