/** A collection beside a SQLite table. Both have a unique and a compound index, and records of about 200 bytes. */
import { join } from 'node:path';
import type * as recipe from 'quorate/collection';
import { inTransaction, openSqlite } from '../../common/sqlite.ts';
import { below, type Entry } from '../data.ts';
import { bulk, openMember } from '../member.ts';
import { checkCount, importFrom, type SideOptions, type Suite } from '../suite.ts';

interface User {
  readonly email: string;
  readonly team: string;
  readonly createdAt: number;
  readonly bio: string;
}

/** Each method may be synchronous. Reads parse their records. */
interface Users {
  load(users: Iterable<Entry<User>>): unknown;
  insert(id: string, user: User): unknown;
  find(email: string): unknown;
  /** Returns the newest members of a team. */
  page(team: string): Map<string, User> | Promise<Map<string, User>>;
}

interface Loaded {
  readonly users: Users;
  readonly loadedCount: number;
  insertedCount: number;
}

const teamSize = 100;
const pageSize = 20;

export const collection: Suite<Loaded> = {
  name: 'collection',
  peer: 'sqlite',
  defaultSetups: ['owner', 'second'],
  optionalSetups: ['thread'],
  async open(options) {
    const users = options.setup === 'sqlite' ? openTable(options) : await openCollection(options);
    await users.load(usersOf(options.keyCount));
    return { users, loadedCount: options.keyCount, insertedCount: 0 };
  },
  rows: [
    {
      name: 'find by a unique field',
      warmUpCallers: 32,
      async call({ users, loadedCount }) {
        if ((await users.find(emailOf(below(loadedCount)))) === undefined) throw new Error('a record is missing');
      },
    },
    {
      name: `page of ${pageSize}`,
      call: async ({ users, loadedCount }) =>
        checkCount((await users.page(teamOf(below(loadedCount), loadedCount))).size, pageSize),
    },
    {
      name: 'insert, 32 callers',
      callers: 32,
      call: (loaded) => loaded.users.insert(...userOf(loaded.loadedCount + loaded.insertedCount++, loaded.loadedCount)),
    },
  ],
};

async function openCollection(options: SideOptions): Promise<Users> {
  const { Collection } = await importFrom<typeof recipe>(options.checkout, 'parts/collection');
  const db = await openMember(options);
  const users = new Collection<User>(db, 'users', { unique: ['email'], indexes: [['team', 'createdAt']] });
  return {
    load: (entries) => users.putAll(entries, bulk),
    insert: (id, user) => users.put(id, user),
    find: (email) => users.find({ email }),
    page: (team) => users.map({ team }, { reverse: true, limit: pageSize }),
  };
}

function openTable({ directory }: SideOptions): Users {
  const db = openSqlite(join(directory, 'sqlite'));
  db.exec(`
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
    load: (entries) =>
      inTransaction(db, () => {
        for (const [id, user] of entries) insert(id, user);
      }),
    insert,
    find: (email) => {
      const row = byEmail.get(email);
      return row && [row.key, JSON.parse(row.value)];
    },
    page: (team) => new Map(byTeam.all(team).map(({ key, value }) => [key, JSON.parse(value)])),
  };
}

function* usersOf(recordCount: number): Generator<Entry<User>> {
  for (let i = 0; i < recordCount; i++) yield userOf(i, recordCount);
}

function userOf(i: number, recordCount: number): Entry<User> {
  const user = {
    email: emailOf(i),
    team: teamOf(i, recordCount),
    createdAt: 1.7e12 + scatter(i, 3),
    bio: 'x'.repeat(120),
  };
  return [scatter(i, 1).toString(16).padStart(8, '0'), user];
}

function emailOf(i: number): string {
  return `user${scatter(i, 2)}@example.com`;
}

function teamOf(i: number, recordCount: number): string {
  return `team${i % Math.ceil(recordCount / teamSize)}`;
}

/** A different permutation of the 32-bit integers for each `seed`. */
function scatter(i: number, seed: number): number {
  const mixed = Math.imul(i ^ Math.imul(seed, 0x9e3779b9), 0x85ebca6b);
  return Math.imul(mixed ^ (mixed >>> 15), 0xc2b2ae35) >>> 0;
}
