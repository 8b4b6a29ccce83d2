/** Commits data, jobs and locks together with `include`, on every kind of handle and on etcd. */
import { atomically, ConditionFailedError, compare, type HeldLock, op } from 'quorate';
import { Queue } from 'quorate/queue';
import { expect, test } from 'vitest';
import { describeHandles } from '../../support/embedded/every-handle.ts';

describeHandles((handle) => {
  test('twenty buyers of ten items add ten jobs, and each job ships once', async () => {
    const db = handle().namespace('shop/');
    const shipments = new Queue<number>(db, 'shipments');
    await db.json.put('stock', 10);
    const buy = (order: number): Promise<boolean> =>
      atomically(db, async ({ json, include }) => {
        const stock = (await json.get<number>('stock'))!;
        if (stock === 0) return false;
        json.put('stock', stock - 1);
        include(shipments.prepare(order));
        return true;
      });
    const sales = await Promise.all(Array.from({ length: 20 }, (_, order) => buy(order)));
    expect([sales.filter(Boolean).length, (await shipments.counts()).ready]).toEqual([10, 10]);

    let completedCount = 0;
    const worker = shipments.work(
      (job) =>
        atomically(db, async ({ json, include }) => {
          json.put('shipped', [...((await json.get<number[]>('shipped')) ?? []), job.data]);
          include({ compare: [job.isOwner()], ops: job.finishOps() });
        }),
      { concurrency: 5, onCompleted: () => completedCount++ },
    );
    await expect.poll(() => completedCount, { timeout: 30_000 }).toBe(10);
    await worker.close();
    const shipped = (await db.json.get<number[]>('shipped'))!.sort((a, b) => a - b);
    expect(shipped).toEqual(sales.flatMap((isSold, order) => (isSold ? [order] : [])));
    expect(await shipments.counts()).toMatchObject({ ready: 0, active: 0, delayed: 0, dead: 0 });
  });

  test('neither data nor a job commits under a lock that was released', async () => {
    const db = handle().namespace('fenced/');
    const queue = new Queue<number>(db, 'jobs');
    const write = (lock: HeldLock, value: number): Promise<void> =>
      atomically(db, async ({ json, include }) => {
        await json.get('value');
        json.put('value', value);
        include({ ...queue.prepare(value), compare: [lock.isOwner()] });
      });
    const released = await db.withLock('lock', (lock) => write(lock, 1).then(() => lock));
    await expect(db.withLock('lock', () => write(released, 2))).rejects.toThrow(ConditionFailedError);
    expect([await db.json.get('value'), (await queue.counts()).ready]).toEqual([1, 1]);
  });

  test('one job included twice is rejected without a write', async () => {
    const db = handle().namespace('twice/');
    const prepared = new Queue<number>(db, 'jobs').prepare(1);
    const adding = atomically(db, ({ include }) => [prepared, prepared].forEach((part) => void include(part)));
    const message = expect.stringContaining('include each operation, and each job id, only once');
    await expect(adding).rejects.toMatchObject({ code: 'duplicateKey', message });
    expect(await db.text.count('')).toBe(0);
  });

  test('120 checks and 120 writes fit along with jobs and conditions, and 129 do not', async () => {
    const db = handle().namespace('large/');
    const queue = new Queue<number>(db, 'jobs');
    const commit = (count: number, guardVersion: number): Promise<void> =>
      atomically(db, async ({ json, include }) => {
        const keys = Array.from({ length: count - 1 }, (_, i) => `key/${i}`);
        await json.getMany(keys);
        for (const key of keys.slice(1)) json.put(key, count);
        include({ compare: [compare.version('guard', '=', guardVersion)], ops: [op.put('raw', String(count))] });
        include(queue.prepare(count));
      });
    await commit(120, 0);
    await expect(commit(120, 1)).rejects.toThrow(ConditionFailedError);
    const message = expect.stringContaining('to check: 129, writes: 129); read, write or include less');
    await expect(commit(129, 0)).rejects.toMatchObject({ code: 'tooManyOps', message });
    expect([await db.text.get('raw'), (await queue.counts()).ready]).toEqual(['120', 1]);
  });
});
