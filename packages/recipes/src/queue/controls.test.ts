import { op } from '@quorate/client';
import { describe, expect, test, vi } from 'vitest';
import { type Job, JobCanceledError, NoResultError, Queue } from '../queue.ts';
import { QueueKeys } from './keys.ts';
import { captureWarnings, collect, QueueCluster } from './testing/queue-cluster.ts';

const never = (): Promise<never> => new Promise(() => {});
const aborted = ({ signal }: Job<string>): Promise<unknown> =>
  new Promise((resolve) => signal.addEventListener('abort', resolve));

function setUp() {
  const cluster = new QueueCluster<string>();
  const { clock, db, queue } = cluster;
  const jobKeys = (): string[] => cluster.queueKeys.filter((key) => !/^worker\/|\/offer$/.test(key));
  const loseNextResponse = (): void => {
    cluster.fault = () => {
      cluster.fault = () => 'none';
      return 'after';
    };
  };
  return { cluster, clock, db, queue, jobKeys, loseNextResponse };
}

function fail(): never {
  throw new Error('failed');
}

describe('options of a queue', () => {
  test('are the defaults of add, addAll and prepare', async () => {
    const { db } = setUp();
    const queue = new Queue(db, 'tasks', { defaultJobOptions: { attempts: 2, priority: 3 } });
    await queue.add('add', { attempts: undefined });
    await queue.add('own', { attempts: 9 });
    await queue.addAll(['addAll'], { optionsFor: () => ({ priority: 1 }) });
    await db.kv.txn({ success: queue.prepare('prepare').ops });
    expect(await collect(queue.list('ready'))).toMatchObject([
      { data: 'add', maxAttempts: 2, priority: 3 },
      { data: 'own', maxAttempts: 9, priority: 3 },
      { data: 'prepare', maxAttempts: 2, priority: 3 },
      { data: 'addAll', maxAttempts: 2, priority: 1 },
    ]);
  });

  test.each([
    [{ defaultJobOptions: { attempts: 0 } }, 'attempts must be'],
    [{ defaultJobOptions: { id: 'a' } }, 'has no option "id"'],
    [{ keepDeadMs: -1 }, 'keepDeadMs must be'],
    [{ keepDeadCount: 1.5 }, 'keepDeadCount must be'],
    [{ connection: {} }, 'has no option "connection"'],
  ])('rejects %o', (options, message) => {
    expect(() => new Queue(setUp().db, 'tasks', options as object)).toThrow(message);
  });

  test.each([
    [{}, ['z', 'y', 'x']],
    [{ keepDeadCount: 0 }, []],
    [{ keepDeadCount: 2 }, ['y', 'x']],
    [{ keepDeadMs: 5_000 }, ['x']],
    [{ keepDeadMs: 600_000, keepDeadCount: 1 }, ['x']],
  ])('with %o, keep the dead jobs %o', async (options, expected) => {
    const { cluster, clock, db } = setUp();
    const queue = new Queue(db, 'tasks', { ...options, defaultJobOptions: { attempts: 1 } });
    const worker = queue.work(fail, { onFailed() {} });
    for (const id of ['z', 'y', 'x']) {
      await queue.add(id, { id });
      await clock.run(id === 'x' ? 1_100 : 12_000);
    }
    expect((await collect(queue.dead())).map(({ id }) => id).reverse()).toEqual(expected);
    await cluster.settle(worker.close());
    expect(clock.timerCount).toBe(0);
  });
});

describe('a worker', () => {
  test.each([1, 3])('starts no job while it is paused, among %i workers', async (count) => {
    const { cluster, clock, queue } = setUp();
    const done: string[] = [];
    const workers = Array.from({ length: count }, (_, i) => cluster.work(({ data }) => done.push(data + i)).worker);
    await clock.run(100);
    await queue.add('a');
    // A claim may already be in flight.
    const before = done.length;
    for (const worker of workers) worker.pause();
    await queue.add('b');
    await clock.run(5_000);
    expect([done.length, workers[0]!.isPaused]).toEqual([before, true]);
    workers.at(-1)!.resume();
    await clock.run(10);
    expect([done.length, done.at(-1), cluster.failures]).toEqual([2, `b${count - 1}`, []]);
  });

  test('changes its concurrency, also while another one coordinates', async () => {
    const { cluster, clock, queue } = setUp();
    cluster.work(never);
    await clock.run(100);
    const { worker } = cluster.work(() => cluster.sleep(1_000));
    await queue.addAll(Array(20).fill('job'));
    const activeAfter = async (ms: number): Promise<number> =>
      clock.run(ms).then(async () => (await queue.counts()).active);
    expect(await activeAfter(100)).toBe(1 + 1);
    worker.concurrency = 5;
    expect(await activeAfter(10)).toBe(1 + 5);
    worker.concurrency = 2;
    expect([await activeAfter(10), await activeAfter(1_500)]).toEqual([1 + 5, 1 + 2]);
    expect(() => (worker.concurrency = 0)).toThrow('concurrency must be 1 or more');
    expect(worker.concurrency).toBe(2);
  });
});

describe('cancel', () => {
  test('deletes waiting jobs, and leaves dead ones', async () => {
    const { cluster, clock, queue, jobKeys } = setUp();
    await queue.add('dead', { id: 'dead', attempts: 1 });
    const { worker } = cluster.work(fail);
    await clock.run(100);
    worker.pause();
    await queue.add('ready', { id: 'ready' });
    await queue.add('delayed', { id: 'delayed', delayMs: 1_000 });
    const results = await Promise.all(['ready', 'delayed', 'dead', 'none'].map((id) => queue.cancel(id)));
    expect([results, jobKeys()]).toEqual([[true, true, false, false], ['dead/dead']]);
  });

  test.each(['returns', 'throws', 'commits', 'is closing'])('aborts a handler that %s', async (how) => {
    const { cluster, clock, db, queue, jobKeys } = setUp();
    await queue.add('a', { id: 'a/1', keepResultMs: 1_000 });
    const events: unknown[] = [];
    const handler = async (job: Job<string>): Promise<void> => {
      await job.updateProgress(1);
      await aborted(job);
      events.push(job.signal.reason, await job.updateProgress(2), await job.updateData('b'));
      if (how === 'commits') await db.kv.txn({ compare: [job.isOwner()], success: job.finishOps() });
      if (how === 'throws') fail();
    };
    const { worker } = cluster.work(handler, { onCompleted: () => events.push('completed') });
    await clock.run(100);
    if (how === 'is closing') void worker.close();
    const result = queue.result('a/1').catch((error: unknown) => error);
    await clock.run(100);
    expect(await queue.cancel('a/1')).toBe(true);
    await clock.run(100);
    expect([events, cluster.failures, jobKeys()]).toEqual([[expect.any(JobCanceledError), false, false], [], []]);
    expect(await result).toBeInstanceOf(NoResultError);
  });

  test('does not abort a later job with the same id', async () => {
    const { cluster, clock, queue, jobKeys } = setUp();
    const signals: AbortSignal[] = [];
    cluster.work(({ signal }) => signals.push(signal) && cluster.sleep(1_000), { concurrency: 2 });
    await Promise.all([queue.add('first', { id: 'a' }), clock.run(100)]);
    await queue.cancel('a');
    await Promise.all([queue.add('second', { id: 'a' }), clock.run(2_000)]);
    expect([signals.map((signal) => signal.aborted), jobKeys()]).toEqual([[true, false], []]);
  });

  test.each(['before', 'after'])('deletes an active job if the store filled up %s the claim', async (when) => {
    const { cluster, clock, queue, jobKeys } = setUp();
    await queue.add('a', { id: 'a' });
    cluster.isFull = when === 'before';
    cluster.work(never);
    await clock.run(100);
    cluster.isFull = true;
    expect([await queue.cancel('a'), jobKeys()]).toEqual([true, []]);
  });
});

describe('progress', () => {
  test('can be read and followed across attempts, up to its final value', async () => {
    const { cluster, clock, queue, jobKeys } = setUp();
    await queue.add('a', { id: 'a', backoffMs: 1_000 });
    const values = collect(queue.watchProgress('a'));
    cluster.work(async (job) => {
      await job.updateProgress({ attempt: job.attempt });
      await cluster.sleep(100);
      if (job.attempt === 1) fail();
      void job.updateProgress(99);
      void job.updateProgress(100);
    });
    await clock.run(50);
    expect(await queue.get('a')).toMatchObject({ progress: { attempt: 1 } });
    expect(await collect(queue.list('active'))).toEqual([await queue.get('a')]);
    await clock.run(100);
    expect(jobKeys()).not.toContain('progress/a');
    expect(await cluster.settle(values)).toEqual([{ attempt: 1 }, { attempt: 2 }, 100]);
    expect([jobKeys(), await collect(queue.watchProgress('a'))]).toEqual([[], []]);
  });

  test('is not followed into a later job with the same id, or after an abort', async () => {
    const { cluster, clock, queue } = setUp();
    await queue.add('first', { id: 'a' });
    cluster.work(
      async (job) => (await job.updateProgress(job.data)) && (job.data === 'first' ? cluster.sleep(500) : never()),
    );
    await clock.run(100);
    const values = queue.watchProgress('a');
    expect((await values.next()).value).toBe('first');
    await clock.run(1_000);
    await Promise.all([queue.add('second', { id: 'a' }), clock.run(100)]);
    expect(await cluster.settle(collect(values))).toEqual([]);
    const controller = new AbortController();
    clock.after(100, () => controller.abort(new Error('stopped')));
    await expect(cluster.settle(collect(queue.watchProgress('a', { signal: controller.signal })))).rejects.toThrow(
      'stopped',
    );
  });

  test.each(['dies', 'builds finishOps first', 'finds the store full'])('is gone after a worker %s', async (how) => {
    const { cluster, clock, db, queue, jobKeys } = setUp();
    await queue.add('a', { id: 'a' });
    const results: boolean[] = [];
    const { kill } = cluster.work(async (job) => {
      const success = job.finishOps();
      cluster.isFull = how.endsWith('full');
      results.push(await job.updateProgress(1));
      await (how === 'dies' ? never() : db.kv.txn({ compare: [job.isOwner()], success }));
    });
    await clock.run(100);
    if (how === 'dies') kill();
    await clock.run(11_000);
    expect(results).toEqual([!how.endsWith('full')]);
    expect(jobKeys()).not.toContain('progress/a');
  });

  test.each([
    ['has NaN', { percent: 0 / 0 }, 'cannot encode progress.percent as JSON'],
    ['is undefined', undefined, 'cannot encode a value of type undefined'],
    ['is too large', 'x'.repeat(60_000), 'too large'],
  ])('causes one warning, and fails no job, if it %s', async (_, progress, reason) => {
    const warnings = captureWarnings();
    const { cluster, clock, queue } = setUp();
    const result = queue.result(await queue.add('a', { attempts: 1, keepResultMs: 60_000 }));
    cluster.work(async (job) => {
      void job.updateProgress(progress);
      return [await job.updateProgress(progress), await job.updateProgress(50)];
    });
    await clock.run(100);
    expect(await result).toEqual([false, true]);
    expect(warnings).toEqual([
      expect.stringMatching(`^the progress of a job in queue tasks was not stored: .*${reason}`),
    ]);
  });
});

describe('a result', () => {
  test('of calls that return nothing is an array of nulls', async () => {
    const { cluster, clock, queue } = setUp();
    const result = queue.result(await queue.add('a', { keepResultMs: 60_000 }));
    cluster.work(() => Promise.all(['ada', 'grace'].map(async () => {})));
    await clock.run(100);
    expect(await result).toEqual([null, null]);
  });

  test('that is not JSON does not fail the transaction that completes its job', async () => {
    const warnings = captureWarnings();
    const { cluster, clock, db, queue } = setUp();
    await queue.add('a', { id: 'a', attempts: 1, keepResultMs: 60_000 });
    cluster.work((job) => db.kv.txn({ compare: [job.isOwner()], success: job.finishOps({ mean: 0 / 0 }) }));
    await clock.run(100);
    expect(await queue.get('a')).toBeUndefined();
    await expect(queue.result('a')).rejects.toThrow(NoResultError);
    expect(warnings).toEqual([expect.stringContaining('was not stored: cannot encode result.value.mean as JSON')]);
  });
});

test('addAll rejects an id, with which it would add only the first job', async () => {
  const { queue, jobKeys } = setUp();
  await expect(queue.addAll(['a', 'b'], { id: 'a' } as object)).rejects.toThrow(
    'addAll has no option "id"; return the id of each job from optionsFor',
  );
  expect(jobKeys()).toEqual([]);
});

describe('updateData', () => {
  test.each(['throws', 'snoozes', 'dies', 'loses the response'])(
    'reaches the next attempt if the first %s',
    async (how) => {
      const { cluster, clock, queue, loseNextResponse, jobKeys } = setUp();
      await queue.add('old', { id: 'a', backoffMs: 10 });
      const seen: unknown[] = [];
      const handler = async (job: Job<string>): Promise<void> => {
        seen.push(job.data);
        if (job.data === 'new') return;
        if (how === 'loses the response') loseNextResponse();
        seen.push(await job.updateData('new'), job.data);
        if (how === 'dies') first.kill();
        else if (how === 'snoozes') job.snooze(10);
        else fail();
      };
      const first = cluster.work(handler);
      await clock.run(1_000);
      cluster.work(handler);
      await clock.run(12_000);
      expect([seen, jobKeys()]).toEqual([['old', true, 'new', 'new'], []]);
    },
  );

  test('is not undone by a worker that loses the response and then its lease', async () => {
    const { cluster, clock, queue, loseNextResponse } = setUp();
    await queue.add('old', { id: 'a', backoffMs: 60_000 });
    const leases: bigint[] = [];
    const handler = async (job: Job<string>): Promise<void> => {
      loseNextResponse();
      clock.after(1, () => cluster.endLease(leases[0]!));
      await job.updateData('new');
      fail();
    };
    // It does not see its registration expire, and so does not recover its own job first.
    const db = cluster.connect(leases);
    vi.spyOn(db.text, 'follow').mockImplementation((key, options) => cluster.db.text.follow(`${key}/none`, options));
    new Queue<string>(db, 'tasks').work(handler, { onFailed() {}, onProblem() {} });
    await clock.run(1_000);
    expect(await queue.get('a')).toMatchObject({ data: 'new' });
  });

  test('is not undone by a request that arrives late', async () => {
    const { cluster, clock, queue } = setUp();
    await queue.add('old', { id: 'a' });
    cluster.work(async (job) => {
      const delaysMs = [5_000];
      cluster.lateByMs = () => delaysMs.pop();
      await job.updateData('first');
      await job.updateData('second');
      await never();
    });
    await clock.run(6_000);
    expect(await queue.get('a')).toMatchObject({ data: 'second' });
  });

  test('rejects data that would lose its content', async () => {
    const { cluster, clock, queue } = setUp();
    const lossy = { to: new Set(['ada']) } as never;
    await expect(queue.add(lossy)).rejects.toThrow('cannot encode job.data.to as JSON');
    expect(() => queue.prepare(lossy)).toThrow('cannot encode job.data.to as JSON');
    await queue.add('old');
    const errors: unknown[] = [];
    cluster.work(async (job) => {
      errors.push(await job.updateData(lossy).catch(String));
    });
    await clock.run(100);
    expect(errors).toEqual([expect.stringContaining('job.data.to as JSON')]);
  });

  test('stores nothing after the attempt has timed out, and rejects what is not JSON', async () => {
    const { cluster, clock, queue } = setUp();
    await queue.add('old', { id: 'a', attempts: 1, attemptTimeoutMs: 100 });
    const results: unknown[] = [];
    cluster.work(async (job) => {
      results.push(await job.updateData(1n as never).catch(String));
      await cluster.sleep(200);
      results.push(await job.updateData('new'));
    });
    await clock.run(300);
    expect(results).toEqual([expect.stringMatching(/^TypeError/), false]);
    expect(await queue.get('a')).toMatchObject({ state: 'dead', data: 'old' });
  });
});

describe('after a recovery', () => {
  const keys = new QueueKeys('tasks');

  test('progress yields the value that the store has, although it is older', async () => {
    const { cluster, clock, queue } = setUp();
    const id = await queue.add('job');
    const put = (percent: number): void => cluster.put(keys.progress(id), JSON.stringify(percent));
    put(10);
    const { revision } = cluster;
    put(90);
    const seen: unknown[] = [];
    const reading = (async () => {
      for await (const percent of queue.watchProgress(id)) seen.push(percent);
    })();
    await clock.run(100);
    cluster.recover(revision);
    await clock.run(5_000);
    expect(seen).toEqual([90, 10]);
    await queue.cancel(id);
    await cluster.settle(reading);
  });

  test('result returns an outcome that only the survivor had', async () => {
    const { cluster, clock, queue } = setUp();
    const id = await queue.add('job', { keepResultMs: 60_000 });
    const { revision } = cluster;
    cluster.put('other', 'lost');
    const result = queue.result(id);
    await clock.run(100);
    const stored = JSON.stringify({ value: 'done', createRevision: revision });
    cluster.recover(revision, () => cluster.apply([op.delete(keys.job(id)), op.put(keys.result(id), stored)]));
    expect(await cluster.settle(result)).toBe('done');
  });
});
