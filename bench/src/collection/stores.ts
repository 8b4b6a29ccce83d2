/** The same users with the same two indexes, in a collection and in `node:sqlite`. Both sync every write. */
import { join } from 'node:path';
import { open } from 'quorate';
import { Collection } from 'quorate/collection';
import { loadSqlite } from '../one-member/stores.ts';

export interface User {
  readonly email: string;
  readonly team: string;
  readonly createdAt: number;
  readonly bio: string;
}

export type UserEntry = [id: string, user: User];

/** Each method may be synchronous. Reads parse their records. */
export interface UserStore {
  load(users: Iterable<UserEntry>): unknown;
  insert(id: string, user: User): unknown;
  find(email: string): UserEntry | undefined | Promise<UserEntry | undefined>;
  /** Returns the newest members of a team. */
  page(team: string): Map<string, User> | Promise<Map<string, User>>;
  close(): unknown;
}

export const pageSize = 20;

export async function openCollection(directory: string): Promise<UserStore> {
  const db = await open({ dataDir: join(directory, 'quorate'), tuning: { quotaBackendBytes: 8 * 1024 ** 3 } });
  const users = new Collection<User>(db, 'users', { unique: ['email'], indexes: [['team', 'createdAt']] });
  return {
    load: (entries) => users.putAll(entries, { timeoutMs: 60_000 }),
    insert: (id, user) => users.put(id, user),
    find: (email) => users.find({ email }),
    page: (team) => users.map({ team }, { reverse: true, limit: pageSize }),
    close: () => db.close(),
  };
}

export function openSqlite(directory: string): UserStore {
  const db = new (loadSqlite().DatabaseSync)(join(directory, 'sqlite'));
  // The default page cache of 2 MB would be smaller than the data.
  db.exec(`
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = FULL;
    PRAGMA cache_size = -524288;
    CREATE TABLE users (key TEXT PRIMARY KEY, email TEXT, team TEXT, createdAt INTEGER, value TEXT) WITHOUT ROWID;
    CREATE UNIQUE INDEX byEmail ON users (email);
    CREATE INDEX byTeam ON users (team, createdAt);
  `);
  const add = db.prepare('INSERT INTO users VALUES (?, ?, ?, ?, ?)');
  const byEmail = db.prepare('SELECT key, value FROM users WHERE email = ?');
  const byTeam = db.prepare(`SELECT key, value FROM users WHERE team = ? ORDER BY createdAt DESC LIMIT ${pageSize}`);
  const insert = (id: string, user: User): unknown =>
    add.run(id, user.email, user.team, user.createdAt, JSON.stringify(user));
  return {
    load: (entries) => {
      db.exec('BEGIN');
      for (const [id, user] of entries) insert(id, user);
      db.exec('COMMIT');
    },
    insert,
    find: (email) => {
      const row = byEmail.get(email);
      return row && [row.key, JSON.parse(row.value)];
    },
    page: (team) => new Map(byTeam.all(team).map(({ key, value }) => [key, JSON.parse(value)])),
    close: () => db.close(),
  };
}
