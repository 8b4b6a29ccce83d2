import { buckets } from '@quorate/backend';
import { type CrashPointName, SimulatedCrash, sleep } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { compactionMarks } from './compaction.ts';
import { encodeMark, parseRowKey } from './revision.ts';
import { ArmedCrash, Fixture } from './testing/fixture.ts';

/** Revisions of the rows in the backend, with `t` for tombstones. */
function rows(f: Fixture): string[] {
  return f.backend.range(buckets.key, { from: '' }).map(({ key }) => {
    const { main, sub } = parseRowKey(key);
    return `${main}${sub > 0 ? `.${sub}` : ''}${key.length > 17 ? 't' : ''}`;
  });
}

async function compactAndWait(f: Fixture, revision: number): Promise<void> {
  await f.clock.settle(f.store.compact(revision).done);
}

describe('compaction retains', () => {
  test('the newest version at or before the revision, and everything after', async () => {
    const f = await Fixture.open();
    for (const value of ['2', '3', '4', '5']) f.put('a', value);
    f.put('b', '6');
    await compactAndWait(f, 4);
    expect(rows(f)).toEqual(['4', '5', '6']);
    expect(f.values('\0', '\0', 4)).toEqual(['a=4']);
    expect(f.values('\0', '\0')).toEqual(['a=5', 'b=6']);
  });

  test('nothing of a key deleted before the revision', async () => {
    const f = await Fixture.open();
    f.put('a');
    f.delete('a');
    f.put('b');
    await compactAndWait(f, 4);
    expect(rows(f)).toEqual(['4']);
    expect([...f.store.dumpIndex()]).toEqual(['"b" 4.0(4,1)']);
  });

  test('a tombstone at exactly the revision, until the next compaction', async () => {
    const f = await Fixture.open();
    f.put('a');
    f.delete('a');
    await compactAndWait(f, 3);
    expect(rows(f)).toEqual(['3t']);
    expect(f.store.read().range('a', '').count).toBe(0);
    await f.crash();
    expect(rows(f)).toEqual(['3t']);
    f.put('b');
    await compactAndWait(f, 4);
    expect(rows(f)).toEqual(['4']);
  });

  test('the size of those tombstones, across a restart and until the next compaction has finished', async () => {
    const f = await Fixture.open();
    for (const key of ['earlier', 'a/1', 'a/22', 'later']) f.put(key);
    f.delete('earlier');
    const txn = f.store.write();
    txn.deleteRange('a/', 'a0');
    txn.end();
    f.delete('later');
    expect(f.store.retainedTombstoneBytes).toBe(0);
    await compactAndWait(f, 7);
    // A tombstone takes 34 bytes more than its key.
    expect(f.store.retainedTombstoneBytes).toBe(2 * 34 + 'a/1a/22'.length);
    await f.crash();
    f.put('b');
    const { done } = f.store.compact(9);
    expect(f.store.retainedTombstoneBytes).toBe(2 * 34 + 'a/1a/22'.length);
    await f.clock.settle(done);
    expect(f.store.retainedTombstoneBytes).toBe(0);
  });

  test('only the tombstone of a key put and deleted in one transaction', async () => {
    const f = await Fixture.open();
    const txn = f.store.write();
    txn.put('a', Buffer.from('1'), 0n);
    txn.deleteRange('a', '');
    txn.put('b', Buffer.from('2'), 0n);
    txn.end();
    await compactAndWait(f, 2);
    expect(rows(f)).toEqual(['2.1t', '2.2']);
  });

  test('only the new generation of a recreated key', async () => {
    const f = await Fixture.open();
    f.put('a');
    f.delete('a');
    f.put('a', 'again');
    f.put('a', 'and again');
    await compactAndWait(f, 4);
    expect(rows(f)).toEqual(['4', '5']);
    expect([...f.store.dumpIndex()]).toEqual(['"a" 4.0(4,1) 5.0(4,2)']);
  });

  test('no tombstone between two generations, even if the second is newer than the revision', async () => {
    const f = await Fixture.open();
    f.put('a');
    f.delete('a');
    f.put('b');
    f.put('a', 'again');
    await compactAndWait(f, 4);
    expect(rows(f)).toEqual(['4', '5']);
    expect([...f.store.dumpIndex()]).toEqual(['"a" 5.0(5,1)', '"b" 4.0(4,1)']);
    expect(f.values('a', '', 4)).toEqual([]);
  });
});

describe('requesting a compaction', () => {
  test('updates the compact revision immediately and rejects compacted or future revisions', async () => {
    const f = await Fixture.open();
    f.put('a', '2');
    f.put('a', '3');
    f.store.compact(3);
    expect(f.store.compactRevision).toBe(3);
    expect(() => f.values('a', '', 2)).toThrow(new KvError('compacted'));
    expect(f.values('a', '', 3)).toEqual(['a=3']);
    for (const revision of [3, 2, 0, -1]) {
      expect(() => f.store.compact(revision)).toThrow(new KvError('compacted'));
    }
    expect(() => f.store.compact(4)).toThrow(new KvError('futureRev'));
    expect(f.store.currentRevision).toBe(3);
  });

  test('to revision 0 works once on a store that was never compacted', async () => {
    const f = await Fixture.open();
    expect(() => f.store.compact(-1)).toThrow(new KvError('compacted'));
    await compactAndWait(f, 0);
    expect(f.store.compactRevision).toBe(0);
    expect(() => f.store.compact(0)).toThrow(new KvError('compacted'));
    await f.crash();
    expect(f.store.compactRevision).toBe(0);
    expect(f.store.currentRevision).toBe(1);
  });

  test('that left no rows, as etcd’s can, still determines the next revision', async () => {
    const f = await Fixture.open();
    for (const mark of Object.values(compactionMarks)) f.backend.put(buckets.meta, mark, encodeMark(7));
    await f.reopen();
    expect([f.store.currentRevision, f.put('a')]).toEqual([7, 8]);
  });

  test('is not allowed inside a write transaction', async () => {
    const f = await Fixture.open();
    f.put('a');
    f.store.write();
    expect(() => f.store.compact(2)).toThrow('compaction inside a write transaction');
  });

  test('records its completion, so a restart has nothing to resume', async () => {
    const f = await Fixture.open();
    for (let i = 0; i < 5; i++) f.put('a');
    await compactAndWait(f, 4);
    await f.crash();
    expect(f.clock.step()).toBe(false);
    expect(f.store.compactRevision).toBe(4);
  });

  test('several times runs the compactions sequentially', async () => {
    const f = await Fixture.open({ compaction: { batchLimit: 1 } });
    for (let i = 0; i < 6; i++) f.put('a', String(i));
    const order: number[] = [];
    const all = [3, 5, 7].map((revision) => f.store.compact(revision).done.then(() => order.push(revision)));
    await f.clock.settle(Promise.all(all));
    expect(order).toEqual([3, 5, 7]);
    expect(rows(f)).toEqual(['7']);
  });

  test('gives an earlier reader correct data or `compacted`, never wrong data', async () => {
    const f = await Fixture.open();
    f.put('a', '2');
    const pinned = f.store.read();
    f.put('a', '3');
    f.put('a', '4');
    f.store.compact(2);
    f.clock.drain();
    expect(f.values('a', '', 0, pinned)).toEqual(['a=2']);
    f.store.compact(3);
    expect(() => f.values('a', '', 0, pinned)).toThrow(new KvError('compacted'));
    expect(() => f.values('a', '', 2, pinned)).toThrow(new KvError('compacted'));
  });
});

describe('batched compaction', () => {
  async function longHistory(): Promise<Fixture> {
    const f = await Fixture.open({ compaction: { batchLimit: 10, sleepMs: 10 } });
    for (let i = 0; i < 35; i++) f.put('a', String(i));
    return f;
  }

  test('pauses between batches', async () => {
    const f = await longHistory();
    f.store.compact(36);
    const counts: number[] = [];
    const times: number[] = [];
    const startedMs = f.clock.nowMs();
    while (f.clock.step()) {
      counts.push(rows(f).length);
      times.push(f.clock.nowMs() - startedMs);
    }
    expect(counts).toEqual([25, 15, 5, 1]);
    expect(times).toEqual([0, 10, 20, 30]);
  });

  test('skips pauses and outpaces writers when expedited', async () => {
    const f = await longHistory();
    f.store.expediteCompaction(true);
    const startedMs = f.clock.nowMs();
    const counts: number[] = [];
    for (let i = 0; i < 100; i++) f.put('a', String(i));
    f.store.compact(f.store.currentRevision);
    while (f.clock.step()) {
      counts.push(f.store.historyCount);
      for (let i = 0; i < 20; i++) f.put('a', String(i));
    }
    // Ten rows first, then twice the number written since. Writes after the compaction are kept.
    expect(counts).toEqual([124, 104, 84, 64, 80]);
    expect(f.clock.nowMs()).toBe(startedMs);
  });

  /** Compacts 30,000 versions alongside `puts` new ones, and returns the most changes that were staged. */
  async function mostStaged(puts: number, commitMs = 0): Promise<number> {
    const f = await Fixture.open();
    for (let i = 0; i < 30_000; i++) f.put('a');
    await f.commit();
    const remove = f.backend.remove.bind(f.backend);
    let stagedMost = 0;
    f.backend.remove = (bucket, key) => {
      remove(bucket, key);
      stagedMost = Math.max(stagedMost, f.backend.stagedCount);
    };
    const { done } = f.store.compact(30_001);
    for (let i = 0; i < puts; i++) f.put('b');
    await f.commit();
    const commit = f.backend.commit.bind(f.backend);
    if (commitMs > 0) {
      f.backend.commit = () => {
        const started = commit();
        return { ...started, done: started.done.then(() => sleep(f.clock, commitMs)) };
      };
    }
    await f.clock.settle(done);
    expect(rows(f)).toHaveLength(1 + puts);
    return stagedMost;
  }

  test.each([
    [1_000, 0],
    [250, 1_500],
  ])('waits for a commit after %i removals if commits take %i ms', async (removals, commitMs) => {
    const stagedMost = await mostStaged(0, commitMs);
    expect(stagedMost).toBeGreaterThanOrEqual(removals);
    expect(stagedMost).toBeLessThanOrEqual(removals + 10);
  });

  test('stages up to 10,000 removals to outpace fast writers', async () => {
    const stagedMost = await mostStaged(20_000);
    expect(stagedMost).toBeGreaterThanOrEqual(10_000);
    expect(stagedMost).toBeLessThanOrEqual(11_000);
  });

  test('stops when the store closes and resumes on restart', async () => {
    const f = await longHistory();
    const first = f.store.compact(36).done;
    f.clock.step();
    expect(rows(f).length).toBe(25);
    f.store.close();
    f.clock.drain();
    expect(rows(f).length).toBe(25);
    await expect(first).rejects.toThrow(new KvError('stopped'));
    expect(() => f.store.compact(36)).toThrow('store used after close');
    await f.commit();
    await f.reopen();
    expect(f.store.compactRevision).toBe(36);
    f.clock.drain();
    expect(rows(f)).toEqual(['36']);
  });

  test('stops on a backend error and reports it once', async () => {
    const f = await longHistory();
    const error = new Error('disk on fire');
    f.backend.remove = () => {
      throw error;
    };
    const { done } = f.store.compact(36);
    f.clock.drain();
    await expect(done).rejects.toBe(error);
    expect(f.fatals).toEqual([error]);
  });

  test('reports a failure of the final commit', async () => {
    const f = await longHistory();
    const error = new Error('disk full');
    f.backend.commit = () => ({ done: Promise.reject(error), durable: Promise.resolve() });
    const { done } = f.store.compact(36);
    f.clock.drain();
    await expect(done).rejects.toBe(error);
    expect(f.fatals).toEqual([error]);
  });
});

describe('a crash during compaction', () => {
  const points: CrashPointName[] = [
    'compactAfterSchedule',
    'compactBetweenBatches',
    'compactBeforeFinish',
    'compactAfterFinish',
  ];

  for (const point of points) {
    for (const batchLimit of [1, 2, 5]) {
      test(`at ${point} with batches of ${batchLimit} loses no revision, no delete and no key`, async () => {
        let visits = 0;
        for (let nth = 1; ; nth++) {
          const crash = new ArmedCrash();
          const f = await Fixture.open({ compaction: { batchLimit }, crash });
          for (const value of ['2', '3', '4']) f.put('a', value);
          f.put('b', '5');
          f.delete('b');
          f.put('c', '7');
          f.delete('c');
          await f.commit();
          crash.arm(point, nth);
          let crashed = false;
          try {
            f.store.compact(8);
            while (!crashed && f.clock.step()) {
              // The member's schedule may have committed the staged rows.
              await f.commit();
              crashed = f.fatals.length > 0;
            }
          } catch (error) {
            if (!(error instanceof SimulatedCrash)) throw error;
            await f.commit();
            crashed = true;
          }
          if (!crashed) break;
          visits++;
          await f.crash();
          expect(f.store.currentRevision).toBe(8);
          expect(f.store.compactRevision).toBe(8);
          expect(f.values('\0', '\0')).toEqual(['a=4']);
          f.clock.drain();
          expect(rows(f)).toEqual(['4', '8t']);
          expect([...f.store.dumpIndex()]).toEqual(['"a" 4.0(2,3)', '"c" 8.0(t)']);
          expect(f.put('d')).toBe(9);
        }
        expect(visits).toBeGreaterThan(0);
      });
    }
  }

  test('that loses the whole compaction leaves the store unchanged', async () => {
    const f = await Fixture.open();
    f.put('a', '2');
    f.put('a', '3');
    await f.commit();
    f.store.compact(3);
    await f.crash();
    expect(f.store.compactRevision).toBe(-1);
    expect(f.values('a', '', 2)).toEqual(['a=2']);
  });
});
