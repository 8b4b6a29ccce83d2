/** Opens `node:sqlite` with the durability of a member. */
import { createRequire } from 'node:module';

/** The part of `node:sqlite` that is used here. The type declarations of Node.js 20 lack it. */
export interface SqliteModule {
  readonly DatabaseSync: new (path: string) => Sqlite;
}

export interface Sqlite {
  exec(sql: string): void;
  close(): void;
  prepare<Result = { readonly key: string; readonly value: string }>(
    sql: string,
  ): {
    get(...values: string[]): Result | undefined;
    all(...values: string[]): Result[];
    run(...values: (string | number)[]): { readonly changes: number };
  };
}

/** Throws if this version of Node.js has no `node:sqlite`. */
export function loadSqlite(): SqliteModule {
  try {
    return createRequire(import.meta.url)('node:sqlite') as SqliteModule;
  } catch (error) {
    throw new Error('the comparison with node:sqlite needs Node.js 22.13 or later', { cause: error });
  }
}

/** A tuned database has an exclusive lock and a memory map, like a member. Without the lock, every read takes file locks. */
export function openSqlite(path: string, isTuned = false): Sqlite {
  const db = new (loadSqlite().DatabaseSync)(path);
  if (isTuned) db.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA mmap_size = 2000000000');
  // The default page cache of 2 MB would be smaller than the data.
  db.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -524288');
  return db;
}

export function inTransaction<Result>(db: Sqlite, work: () => Result): Result {
  db.exec('BEGIN');
  const result = work();
  db.exec('COMMIT');
  return result;
}
