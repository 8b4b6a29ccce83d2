import { type CrashPointName, Deferred, FullDiskRetry, noCrashPoints, StorageError, silentMeter } from '@quorate/base';
import { ManualClock, settled } from '@quorate/base/testing';
import { beforeEach, describe, expect, test } from 'vitest';
import type { Commit } from './backend.ts';
import { buckets } from './buckets.ts';
import { BufferedBackend } from './buffered-backend.ts';
import { type Copies, DefragmentError } from './defragmenter.ts';
import type { Engine } from './engine.ts';
import { MemoryEngine } from './memory/memory-engine.ts';
import { MemoryStore } from './memory/memory-store.ts';
import { MapRowCursor } from './row-cursor.ts';
import { SortedMap } from './sorted-map.ts';
import { HurriedClock } from './testing/hurried-clock.ts';

/** An engine whose commits the test completes or fails manually. */
class ScriptedEngine implements Engine {
  readonly rows = new SortedMap<Buffer>();
  readonly writes: { readonly keys: string[]; readonly done: Deferred<void>; readonly durable: Deferred<void> }[] = [];

  get(): Buffer | undefined {
    return undefined;
  }
  cursor(): MapRowCursor {
    return new MapRowCursor(this.rows, { from: '' });
  }
  write(changes: Parameters<Engine['write']>[0]): Commit {
    const write = {
      keys: [...changes.all()].filter(([id]) => id === buckets.key.id).map(([, key]) => key),
      done: new Deferred<void>(),
      durable: new Deferred<void>(),
    };
    this.writes.push(write);
    return { done: write.done.promise, durable: write.durable.promise };
  }
  sizeBytes(): number {
    return 0;
  }
  sizeInUseBytes(): number {
    return 0;
  }
  rowCount(): number {
    return this.rows.size;
  }
  openView(): never {
    return unneeded();
  }
  async close(): Promise<void> {}
}

function unneeded(): never {
  throw new Error('not needed');
}

let engine: ScriptedEngine;
let backend: BufferedBackend;
let observed: number[];
let clock: ManualClock;
let closedCount: number;

function make(
  crash = noCrashPoints,
  copies: Copies = { create: unneeded, install: unneeded, discard: unneeded },
): void {
  engine = new ScriptedEngine();
  observed = [];
  closedCount = 0;
  clock = new ManualClock();
  backend = new BufferedBackend({
    engine,
    copies,
    clock,
    crash,
    commitSeconds: {
      ...silentMeter.histogram({ name: '', help: '' }, []),
      observe: (value) => void observed.push(value),
    },
    onClosed: () => void closedCount++,
  });
}

function put(key: string): void {
  backend.put(buckets.key, key, Buffer.of(1));
}

/** Returns the current state of a promise. */
async function state(promise: Promise<unknown>): Promise<string> {
  let found = 'pending';
  promise.then(
    () => {
      found = 'resolved';
    },
    (error: unknown) => {
      found = String((error as Error).message);
    },
  );
  await settled();
  return found;
}

describe('buffered backend commits', () => {
  beforeEach(() => make());

  test('run one at a time, and calls during a commit share the next one', async () => {
    put('a');
    const first = backend.commit();
    put('b');
    const second = backend.commit();
    const third = backend.commit();
    expect(engine.writes.map((write) => write.keys)).toEqual([['a']]);
    engine.writes[0]!.done.resolve();
    put('c');
    await settled();
    expect(engine.writes.map((write) => write.keys)).toEqual([['a'], ['b', 'c']]);
    engine.writes[0]!.durable.resolve();
    engine.writes[1]!.done.resolve();
    expect(await Promise.all([first.done, first.durable, second.done, third.done].map(state))).toEqual(
      Array(4).fill('resolved'),
    );
    expect(await Promise.all([second.durable, third.durable].map(state))).toEqual(['pending', 'pending']);
    engine.writes[1]!.durable.resolve();
    expect(await Promise.all([second.durable, third.durable].map(state))).toEqual(['resolved', 'resolved']);
  });

  test('include all of an atomic change when requested during it', async () => {
    const commit = backend.atomically(() => {
      backend.put(buckets.key, 'a', Buffer.from('1'));
      const asked = backend.commit();
      backend.put(buckets.key, 'b', Buffer.from('2'));
      expect(engine.writes).toEqual([]);
      return asked;
    });
    expect(engine.writes.map(({ keys }) => keys)).toEqual([['a', 'b']]);
    engine.writes[0]!.done.resolve();
    await commit.done;
  });

  test('are rejected after an atomic change fails, including queued commits and the one on close', async () => {
    const error = new Error('half');
    backend.put(buckets.key, 'before', Buffer.from('1'));
    const running = backend.commit();
    const waiting = backend.commit();
    const change = (): never => {
      backend.put(buckets.key, 'a', Buffer.from('1'));
      throw error;
    };
    expect(() => backend.atomically(change)).toThrow(error);
    expect(() => backend.atomically(() => {})).toThrow(error);
    engine.writes[0]!.done.resolve();
    await running.done;
    await expect(waiting.done).rejects.toBe(error);
    await expect(backend.openView()).rejects.toBe(error);
    await expect(backend.close()).rejects.toBe(error);
    expect(engine.writes).toHaveLength(1);
  });

  test('with nothing staged become durable with the previous commit', async () => {
    put('a');
    backend.commit();
    engine.writes[0]!.done.resolve();
    await settled();
    const empty = backend.commit();
    expect(await Promise.all([empty.done, empty.durable].map(state))).toEqual(['resolved', 'pending']);
    engine.writes[0]!.durable.resolve();
    expect(await state(empty.durable)).toBe('resolved');
    expect(engine.writes).toHaveLength(1);
  });

  test('record their duration until durable, in seconds', async () => {
    put('a');
    backend.commit();
    await clock.run(2_000);
    engine.writes[0]!.done.resolve();
    await clock.run(500);
    engine.writes[0]!.durable.resolve();
    await settled();
    expect(observed).toEqual([2.5]);
  });

  test('are rejected after a failed commit, while reads continue', async () => {
    put('a');
    const failed = backend.commit();
    put('b');
    const waiting = backend.commit();
    engine.writes[0]!.done.reject(new Error('disk said no'));
    expect(await Promise.all([failed.done, failed.durable, waiting.done, waiting.durable].map(state))).toEqual(
      Array(4).fill('disk said no'),
    );
    put('c');
    const late = backend.commit();
    expect(await Promise.all([late.done, late.durable].map(state))).toEqual(Array(2).fill('disk said no'));
    await expect(backend.openView()).rejects.toThrow('disk said no');
    expect(engine.writes).toHaveLength(1);
    expect(backend.range(buckets.key, { from: '' }).map((row) => row.key)).toEqual(['a', 'b', 'c']);
    await expect(backend.close()).rejects.toThrow('disk said no');
    expect(closedCount).toBe(0);
  });

  test('are rejected after a commit becomes visible but not durable', async () => {
    put('a');
    const failed = backend.commit();
    engine.writes[0]!.done.resolve();
    await settled();
    put('b');
    const running = backend.commit();
    engine.writes[0]!.durable.reject(new Error('sync failed'));
    expect(await Promise.all([failed.done, failed.durable, running.done].map(state))).toEqual([
      'resolved',
      'sync failed',
      'pending',
    ]);
    engine.writes[1]!.done.resolve();
    await settled();
    put('c');
    expect(await state(backend.commit().done)).toBe('sync failed');
  });

  test('leave changes staged on a crash at the first crash point', async () => {
    const passed: CrashPointName[] = [];
    make({
      hit: (name) => {
        passed.push(name);
        throw new Error('crash');
      },
    });
    put('a');
    const { done, durable } = backend.commit();
    expect(await Promise.all([done, durable].map(state))).toEqual(['crash', 'crash']);
    expect([passed, engine.writes.length, backend.stagedCount]).toEqual([['backendBeforeCommit'], 0, 1]);
  });
});

describe('on a full disk', () => {
  const failure = (code: string): StorageError => new StorageError('backend', 'write', code, {}, { code });
  let retry: FullDiskRetry;
  let failures: unknown[];
  let discardedCount: number;
  let copied: Deferred<void>;

  beforeEach(() => {
    [failures, discardedCount] = [[], 0];
    copied = new Deferred();
    const hit = (name: CrashPointName): void => void (name === 'defragAfterCopy' && copied.resolve());
    make(
      { hit },
      {
        create: async () => new MemoryEngine(new MemoryStore(), noCrashPoints, (_, run) => queueMicrotask(run)),
        install: unneeded,
        discard: async () => void discardedCount++,
      },
    );
    retry = new FullDiskRetry(clock);
    backend.retryOnFullDisk(retry);
    backend.onWriteFailure((error) => failures.push(error));
    put('a');
  });

  async function failLastWrite(code = 'ENOSPC'): Promise<void> {
    engine.writes.at(-1)!.done.reject(failure(code));
    await settled();
  }

  test('writes the same batch again before any later one, and keeps its rows readable', async () => {
    const { durable } = backend.commit();
    await failLastWrite();
    put('b');
    backend.commit();
    expect([await state(durable), backend.get(buckets.key, 'a')]).toEqual(['pending', Buffer.of(1)]);
    clock.advance(100);
    await settled();
    engine.writes[1]!.done.resolve();
    expect(await state(durable)).toBe('pending');
    engine.writes[1]!.durable.resolve();
    await durable;
    expect([engine.writes.map(({ keys }) => keys), failures]).toEqual([[['a'], ['a'], ['b']], []]);
  });

  test('still fails after EIO', async () => {
    backend.commit();
    await failLastWrite('EIO');
    expect([failures, retry.isWaiting]).toEqual([[failure('EIO')], false]);
  });

  test('still fails if a visible batch does not become durable', async () => {
    const { durable } = backend.commit();
    engine.writes[0]!.done.resolve();
    engine.writes[0]!.durable.reject(failure('ENOSPC'));
    await expect(durable).rejects.toThrow('ENOSPC');
    expect([failures, engine.writes.length]).toEqual([[failure('ENOSPC')], 1]);
  });

  test('discards the copy of a defragmentation that waits for the commit', async () => {
    backend.commit();
    const defragmented = backend.defragment(new HurriedClock()).catch((error: unknown) => error);
    await copied.promise;
    await failLastWrite();
    expect([await defragmented, discardedCount, failures]).toEqual([expect.any(DefragmentError), 1, []]);
  });

  test('closes without its last commit once the wait is stopped', async () => {
    retry.stop();
    const closed = backend.close().catch((error: unknown) => error);
    await settled();
    await failLastWrite();
    expect([await closed, closedCount]).toEqual([failure('ENOSPC'), 1]);
  });
});
