/**
 * The process of the load `open`: opens a store, puts, gets and closes, and prints its resource usage.
 * It imports nothing else, because loading code is what is measured.
 */
import type { SqliteModule } from '../common/sqlite.ts';

export type OpenStore = 'none' | 'sqlite' | 'lmdb' | 'default' | 'thread';

const [store, dataDir, library] = process.argv.slice(2) as [OpenStore, string, string];
const value = String(process.pid);
if (store !== 'none' && (await putAndGet()) !== value) throw new Error(`${store} returned another value`);
const { userCPUTime, systemCPUTime, maxRSS } = process.resourceUsage();
console.log(JSON.stringify({ cpuMs: (userCPUTime + systemCPUTime) / 1_000, peakBytes: maxRSS * 1_024 }));

async function putAndGet(): Promise<string | undefined> {
  if (store === 'sqlite') {
    const db = new ((await import(library)) as SqliteModule).DatabaseSync(`${dataDir}/db`);
    db.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL');
    db.exec('CREATE TABLE IF NOT EXISTS kv (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID');
    db.prepare('INSERT OR REPLACE INTO kv VALUES (?, ?)').run('key', value);
    const row = db.prepare('SELECT value FROM kv WHERE key = ?').get('key');
    db.close();
    return row?.value;
  }
  if (store === 'lmdb') {
    const { open } = (await import(library)) as typeof import('lmdb');
    // With overlapping syncs, a put would resolve before it is on disk.
    const db = open<string, string>({ path: `${dataDir}/db`, encoding: 'string', overlappingSync: false });
    await db.put('key', value);
    const found = db.get('key');
    await db.close();
    return found;
  }
  const { open } = (await import(library)) as typeof import('quorate');
  const db = await open(store === 'thread' ? { dataDir, shared: true, thread: true } : { dataDir });
  await db.text.put('key', value);
  const found = await db.text.get('key');
  await db.close();
  return found;
}
