/** The operations on a whole embedded store, beside the nearest ones of SQLite. */
import { spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { killAll } from '../../common/processes.ts';
import { openSqlite } from '../../common/sqlite.ts';
import { Data } from '../data.ts';
import { bulk, openMember, startOwner } from '../member.ts';
import { checkCount, type Operation, type SideOptions, type Suite } from '../suite.ts';
import { sqliteStore } from './embedded-stores.ts';

type Operations = Record<'backup' | 'compact' | 'defragment' | 'recover', () => Operation | Promise<Operation>>;

const versionCount = 20_000;
/** The keys that a process writes just before it is killed. */
const lastWriteCount = 1_000;

export const maintenance: Suite<Operations> = {
  name: 'maintenance',
  peer: 'sqlite',
  defaultSetups: ['owner'],
  optionalSetups: [],
  open: (options) => (options.setup === 'sqlite' ? ofSqlite : ofMember)(options, new Data(options)),
  rows: [
    { name: 'backup', prepare: (store) => store.backup() },
    { name: 'compact 20,000 versions', prepare: (store) => store.compact() },
    { name: 'defragment', prepare: (store) => store.defragment() },
    { name: 'open after a kill', prepare: (store) => store.recover() },
  ],
};

async function ofMember(options: SideOptions, data: Data): Promise<Operations> {
  let db = await openMember(options);
  await data.load((entries) => db.text.putAll(entries, bulk));
  const overwrite = (count: number): Promise<unknown> =>
    db.text.putAll(Array.from({ length: count }, () => [data.key(), data.text()] as const));
  return {
    backup: () => writing(options, (path) => db.backup(path)),
    async compact() {
      await overwrite(versionCount);
      return { run: () => db.compact() };
    },
    defragment: () => ({ run: () => db.maintenance.defragment() }),
    async recover() {
      await db.close();
      const owner = await startOwner(options);
      db = await openMember(options);
      await overwrite(lastWriteCount);
      await db.close();
      await killAll([owner]);
      return {
        async run() {
          db = await openMember(options);
          await db.json.get(data.key());
        },
      };
    },
  };
}

async function ofSqlite(options: SideOptions, data: Data): Promise<Operations> {
  const file = join(options.directory, 'sqlite');
  let db = openSqlite(file);
  let store = sqliteStore(db);
  await data.load(store.putAll);
  return {
    backup: () => writing(options, (path) => db.prepare('VACUUM INTO ?').run(path)),
    // SQLite has no history, so it deletes as many rows.
    compact() {
      store.json.putAll(data.entries('old/', versionCount));
      return { run: async () => checkCount(await store.json.deletePrefix('old/'), versionCount) };
    },
    defragment: () => ({ run: () => db.exec('VACUUM; PRAGMA wal_checkpoint(TRUNCATE)') }),
    recover() {
      db.close();
      const update = `UPDATE kv SET value = value || ' ' WHERE key < '${data.keys[lastWriteCount]}'`;
      const program = `new (require('node:sqlite').DatabaseSync)(process.argv[1]).exec(process.argv[2]);
        process.kill(process.pid, 'SIGKILL');`;
      const { signal, stderr } = spawnSync(process.execPath, ['-e', program, file, update]);
      if (signal !== 'SIGKILL') throw new Error(`the writer failed: ${stderr}`);
      return {
        run() {
          db = openSqlite(file);
          store = sqliteStore(db);
          store.json.get(data.key());
        },
      };
    },
  };
}

function writing({ directory }: SideOptions, write: (path: string) => unknown): Operation {
  const path = join(directory, 'backup');
  return { run: () => write(path), cleanUp: () => rmSync(path) };
}
