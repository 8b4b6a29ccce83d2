/** The same key-value calls on an embedded member, on `node:sqlite` and on plain lmdb. */
import { join } from 'node:path';
import type * as quorate from 'quorate';
import { inTransaction, openSqlite, type Sqlite } from '../../common/sqlite.ts';
import type { Entry } from '../data.ts';
import { bulk, type Database, openMember } from '../member.ts';
import { countItems, importFrom, type SideOptions, UnsupportedError } from '../suite.ts';

type Result<Value> = Value | Promise<Value>;

/** Each method may be synchronous. A write is on disk once it has returned or resolved. */
export interface Store {
  get(key: string): unknown;
  /** Reads a whole response, which is never a direct read. */
  getUncached(key: string): unknown;
  put(key: string, text: string): unknown;
  putAll(entries: Entry<string>[]): unknown;
  readonly json: JsonCalls;
}

/** Calls that parse and serialize their values. SQLite has no expiry, and ignores `ttl`. */
interface JsonCalls {
  get(key: string): unknown;
  getMany(keys: string[]): Result<readonly unknown[]>;
  count(prefix: string): Result<number>;
  /** Reads the keys, and returns their number. */
  listKeys(prefix: string): Result<number>;
  map(prefix: string): Result<ReadonlyMap<string, unknown>>;
  /** Loads a live copy, closes it, and returns its size. SQLite runs a plain query. */
  follow(prefix: string): Result<number>;
  put(key: string, value: unknown, ttl?: number): unknown;
  putAll(entries: Entry<unknown>[], ttl?: number): unknown;
  update(key: string, change: (value: unknown) => unknown): unknown;
  /** Exchanges the values of two keys in one transaction. */
  swap(one: string, other: string): unknown;
  deletePrefix(prefix: string): Result<number>;
  /** Writes the entries, and returns a function that reads those changes in order and returns their number. */
  record(prefix: string, entries: Entry<unknown>[]): Result<() => Result<number>>;
}

export async function openStore(options: SideOptions): Promise<Store> {
  const { setup, directory, checkout } = options;
  if (setup === 'lmdb') return openLmdb(join(directory, 'lmdb'));
  if (setup === 'sqlite' || setup === 'tuned-sqlite')
    return sqliteStore(openSqlite(join(directory, 'sqlite'), setup === 'tuned-sqlite'));
  return memberStore(await openMember(options), await importFrom(checkout, 'quorate'));
}

function memberStore(db: Database, { atomically }: typeof quorate): Store {
  const { text, json, kv } = db;
  return {
    get: (key) => text.get(key),
    getUncached: (key) => kv.get(key),
    put: (key, value) => text.put(key, value),
    putAll: (entries) => text.putAll(entries, bulk),
    json: {
      get: (key) => json.get(key),
      getMany: (keys) => json.getMany(keys),
      count: (prefix) => json.count(prefix),
      listKeys: (prefix) => countItems(json.keys(prefix)),
      map: (prefix) => json.map(prefix),
      async follow(prefix) {
        const map = await json.follow(prefix);
        const { size } = map;
        map.close();
        return size;
      },
      put: (key, value, ttl) => (ttl === undefined ? json.put(key, value) : json.put(key, value, { ttl })),
      putAll: (entries, ttl) => (ttl === undefined ? json.putAll(entries) : json.putAll(entries, { ttl })),
      update: (key, change) => json.update(key, change),
      swap: (one, other) =>
        atomically(db, async (txn) => {
          const [first, second] = await Promise.all([txn.json.get(one), txn.json.get(other)]);
          txn.json.put(one, second);
          txn.json.put(other, first);
        }),
      deletePrefix: (prefix) => json.deletePrefix(prefix),
      async record(prefix, entries) {
        const startRevision = (await json.save('mark', 0))!;
        await json.putAll(entries);
        return async () => {
          let count = 0;
          for await (const _ of json.watch(prefix, { startRevision })) if (++count === entries.length) break;
          return count;
        };
      },
    },
  };
}

export function sqliteStore(db: Sqlite): Store {
  db.exec(`
    CREATE TABLE IF NOT EXISTS kv (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS log (id INTEGER PRIMARY KEY, key TEXT, value TEXT);
  `);
  const inRange = 'FROM kv WHERE key >= ? AND key < ?';
  const select = db.prepare('SELECT value FROM kv WHERE key = ?');
  const upsert = db.prepare('INSERT INTO kv VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value');
  const selectRange = db.prepare(`SELECT key, value ${inRange} ORDER BY key`);
  const selectKeys = db.prepare(`SELECT key ${inRange} ORDER BY key`);
  const countRange = db.prepare<{ total: number }>(`SELECT count(*) AS total ${inRange}`);
  const deleteRange = db.prepare(`DELETE ${inRange}`);
  const append = db.prepare('INSERT INTO log (key, value) VALUES (?, ?)');
  const selectLog = db.prepare('SELECT key, value FROM log ORDER BY id');
  const getText = (key: string): unknown => select.get(key)?.value;
  const get = (key: string): unknown => JSON.parse(select.get(key)!.value);
  const put = (key: string, value: unknown): unknown => upsert.run(key, JSON.stringify(value));
  const map = (prefix: string): Map<string, unknown> => {
    const values = new Map<string, unknown>();
    for (const { key, value } of selectRange.all(prefix, `${prefix}~`)) values.set(key, JSON.parse(value));
    return values;
  };
  const writeAll = <Value>(entries: Entry<Value>[], write: (key: string, value: Value) => unknown): void =>
    inTransaction(db, () => {
      for (const [key, value] of entries) write(key, value);
    });
  return {
    get: getText,
    getUncached: getText,
    put: (key, text) => upsert.run(key, text),
    putAll: (entries) => writeAll(entries, (key, text) => upsert.run(key, text)),
    json: {
      get,
      getMany: (keys) => inTransaction(db, () => keys.map(get)),
      count: (prefix) => countRange.get(prefix, `${prefix}~`)!.total,
      listKeys: (prefix) => selectKeys.all(prefix, `${prefix}~`).length,
      map,
      follow: (prefix) => map(prefix).size,
      put,
      putAll: (entries) => writeAll(entries, put),
      update: (key, change) => inTransaction(db, () => put(key, change(get(key)))),
      swap: (one, other) =>
        inTransaction(db, () => {
          const [first, second] = [get(one), get(other)];
          put(one, second);
          put(other, first);
        }),
      deletePrefix: (prefix) => deleteRange.run(prefix, `${prefix}~`).changes,
      record(_, entries) {
        db.exec('DELETE FROM log');
        writeAll(entries, (key, value) => append.run(key, JSON.stringify(value)));
        return () => selectLog.all().map(({ value }) => JSON.parse(value)).length;
      },
    },
  };
}

async function openLmdb(path: string): Promise<Store> {
  const { open } = await import('lmdb');
  // With overlapping syncs, a put would resolve before it is on disk.
  const db = open<string, string>({ path, encoding: 'string', overlappingSync: false });
  return {
    get: (key) => db.get(key),
    getUncached: (key) => db.get(key),
    put: (key, text) => db.put(key, text),
    putAll: (entries) => Promise.all(entries.map(([key, text]) => db.put(key, text))),
    get json(): JsonCalls {
      throw new UnsupportedError('plain lmdb is compared only on text');
    },
  };
}
