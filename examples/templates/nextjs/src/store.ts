import { isAbsolute } from 'node:path';
import { open, type Quorate } from 'quorate';

/** Next.js evaluates a module several times in one process, but `globalThis` survives. */
const state = globalThis as { store?: Promise<Quorate> };

/** Opens the store on first use, so that `next build` never does. */
export function store(): Promise<Quorate> {
  // The thread keeps a busy event loop from delaying other processes. It takes about 55 MB.
  state.store ??= open({ dataDir: dataDir(), shared: true, thread: true });
  return state.store;
}

/** The build deletes its output directory, so production needs a path outside the project. */
function dataDir(): string {
  const path = process.env.DATA_DIR;
  if (process.env.NODE_ENV !== 'production') return path || 'data';
  if (path === undefined || !isAbsolute(path)) throw new Error('set DATA_DIR to an absolute path outside the project');
  return path;
}
