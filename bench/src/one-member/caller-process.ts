/**
 * Child process of `one-member` and `compare-embedded`. It opens one store, and runs closed-loop
 * callers on random keys for each turn that its parent requests.
 */
import { existsSync } from 'node:fs';
import { openStore, type Store, type StoreOptions } from './stores.ts';

export type CallerOptions = StoreOptions & { readonly keyCount: number; readonly valueBytes: number };

export interface Turn {
  readonly operation: 'put' | 'get';
  readonly callers: number;
  readonly durationMs: number;
}

export interface TurnResult {
  readonly calls: number;
  readonly elapsedMs: number;
  /** CPU time of all threads. */
  readonly cpuMicros: number;
}

const options = JSON.parse(process.argv[2]!) as CallerOptions;
const keys = Array.from({ length: options.keyCount }, (_, i) => String(i).padStart(8, '0'));
/** Values vary, because SQLite neither writes nor syncs a row that is unchanged. */
const values = Array.from({ length: 1_000 }, (_, i) => String(i).padEnd(options.valueBytes, 'v'));
const keysPerWrite = 10_000;
const opened = openAndFill();

process.on('message', async (turn: Turn) => process.send!(await run(await opened, turn)));
process.on('disconnect', () => process.exit());

/** A data directory that exists was filled by an earlier process. */
async function openAndFill(): Promise<Store> {
  const isNew = !existsSync(options.dataDir);
  const store = await openStore(options);
  for (let at = 0; isNew && at < keys.length; at += keysPerWrite)
    await store.putAll(keys.slice(at, at + keysPerWrite).map((key) => [key, pick(values)]));
  // Puts pay for invalidating the read cache only after the first get.
  await store.get(keys[0]!);
  return store;
}

async function run(store: Store, { operation, callers, durationMs }: Turn): Promise<TurnResult> {
  const [cpuBefore, startedMs] = [process.cpuUsage(), performance.now()];
  let calls = 0;
  const caller = async (): Promise<void> => {
    // A timer could not end the turn, because a synchronous store never yields to the event loop.
    while (performance.now() - startedMs < durationMs) {
      if (operation === 'put') await store.put(pick(keys), pick(values));
      else if (!(await store.get(pick(keys)))) throw new Error(`${options.store} lost a key`);
      calls++;
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(cpuBefore);
  return { calls, elapsedMs: performance.now() - startedMs, cpuMicros: user + system };
}

function pick(items: readonly string[]): string {
  return items[Math.floor(Math.random() * items.length)]!;
}
