/** Opens an embedded member in one of the sweep's setups. */
import { type ChildProcess, fork } from 'node:child_process';
import { join } from 'node:path';
import type * as quorate from 'quorate';
import { importFrom, type SideOptions } from './suite.ts';

export type Database = Awaited<ReturnType<typeof quorate.open>>;

/** The options of a bulk write, which competes with the other sides while they all load. */
export const bulk = { timeoutMs: 60_000 } as const;
const tuning = { quotaBackendBytes: 8 * 1024 ** 3 };

export async function openMember(options: SideOptions): Promise<Database> {
  const { setup, checkout, directory, port } = options;
  if (setup === 'second') await startOwner(options);
  const { open } = await importFrom<typeof quorate>(checkout, 'quorate');
  const db = await open({
    dataDir: join(directory, 'member'),
    tuning,
    shared: setup !== 'unshared' && setup !== 'cluster',
    thread: setup === 'thread',
    ...(setup === 'cluster' ? { cluster: { members: { default: `http://127.0.0.1:${port}` } } } : {}),
  });
  if (setup === 'second' && db.isOwner) throw new Error('the second process became the owner of the directory');
  return db;
}

/** Starts a process that owns the side's directory and makes no calls. */
export function startOwner(options: SideOptions): Promise<ChildProcess> {
  const owner = fork(new URL('./owner-process.js', import.meta.url), [JSON.stringify({ ...options, setup: 'owner' })]);
  return new Promise((resolve, reject) => {
    owner.once('message', () => resolve(owner));
    owner.once('exit', (code) => reject(new Error(`the owner exited with code ${code}`)));
  });
}
