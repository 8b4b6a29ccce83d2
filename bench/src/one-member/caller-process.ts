/**
 * Child process of `one-member`. It opens one store, and runs closed-loop
 * callers on random keys for each turn that its parent requests.
 */
import { existsSync } from 'node:fs';
import { createData, type Operation, operations, pick, shuffled } from './operations.ts';
import { openStore, type Store, type StoreOptions } from './stores.ts';

export type CallerOptions = StoreOptions & { readonly keyCount: number; readonly valueBytes: number };

export interface Turn {
  readonly operation: Operation;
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
const data = createData(options.keyCount, options.valueBytes);
const { keys, texts } = data;
/** In random order, each write rewrites most pages of a B-tree, so smaller ones would load slowly. */
const keysPerWrite = 100_000;
const opened = openAndFill();

process.on('message', async (turn: Turn) => process.send!(await run(await opened, turn)));
process.on('disconnect', () => process.exit());

/** A data directory that exists was filled by an earlier process. */
async function openAndFill(): Promise<Store> {
  const isNew = !existsSync(options.dataDir);
  const store = await openStore(options);
  // Sorted keys would give the rows of a range consecutive revisions, which is a member's best case.
  const missing = isNew ? shuffled(keys) : [];
  for (let at = 0; at < missing.length; at += keysPerWrite)
    await store.putAll(missing.slice(at, at + keysPerWrite).map((key) => [key, pick(texts)]));
  // Puts pay for invalidating the read cache only after the first get.
  await store.get(keys[0]!);
  return store;
}

async function run(store: Store, { operation, callers, durationMs }: Turn): Promise<TurnResult> {
  const [cpuBefore, startedMs] = [process.cpuUsage(), performance.now()];
  const { call, isComplete } = operations[operation];
  let calls = 0;
  const caller = async (): Promise<void> => {
    // A timer could not end the turn, because a synchronous store never yields to the event loop.
    while (performance.now() - startedMs < durationMs) {
      const result = await call(store, data);
      if (isComplete?.(result) === false) throw new Error(`${options.store} lost a key`);
      calls++;
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(cpuBefore);
  return { calls, elapsedMs: performance.now() - startedMs, cpuMicros: user + system };
}
