/**
 * Tests queues against embedded members, kvd and etcd: crashes, limits and full stores.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { open } from 'quorate';
import { Client, KvError, op, type ValueSpace } from 'quorate/client';
import { type Job, type JobFailure, Queue } from 'quorate/queue';
import { describe, expect, onTestFinished, test } from 'vitest';
import { leaderOf } from '../../support/cluster/storm.ts';
import { freePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

interface Task {
  readonly n: number;
  readonly padding?: string;
}

/** Resolves when the queue has nothing left to do. */
function idle(queue: Queue<Task>): Promise<true> {
  return waitFor('an empty queue', 60_000, async () => {
    const { ready, delayed, active } = await queue.counts();
    return ready + delayed + active === 0 ? true : undefined;
  });
}

/** Exercises priorities, delays, deduplication, retries and the dead-letter queue. */
async function scenario(db: ValueSpace): Promise<void> {
  const queue = new Queue<Task>(db, 'tasks');
  await queue.addAll(
    Array.from({ length: 300 }, (_, n) => ({ n })),
    { backoffMs: 10, attempts: 3 },
  );
  await queue.add({ n: 1_000 }, { priority: 1 });
  await queue.add({ n: 1_001 }, { delayMs: 300 });
  const never = await queue.add({ n: 1_002 }, { delayMs: 3_600_000 });
  await Promise.all([1, 2].map(() => queue.add({ n: 1_003 }, { id: 'one' })));
  expect(await queue.counts()).toEqual({ ready: 302, delayed: 2, active: 0, dead: 0 });
  expect([await queue.remove(never), await queue.remove(never)]).toEqual([true, false]);

  const done: number[] = [];
  const tokens: number[] = [];
  const work = async ({ data: { n }, attempt, token }: Job<Task>): Promise<void> => {
    if (n === 7) tokens.push(token);
    if (n === 107 || (n === 7 && attempt < 3)) throw new Error(`no ${attempt}`);
    done.push(n);
  };
  const failures: boolean[] = [];
  const options = { onFailed: ({ isDead }: JobFailure<Task>): unknown => failures.push(isDead) };
  const workers = [queue.work(work, options)];
  await waitFor('the first job', 60_000, async () => done[0]);
  workers.push(...[2, 10].map((concurrency) => queue.work(work, { ...options, concurrency })));
  await idle(queue);
  // The last failure is stored before it is reported, and close waits for the report.
  await Promise.all(workers.map((worker) => worker.close()));
  // On a busy machine, the delayed job is due before the first worker starts.
  expect(done.find((n) => n !== 1_001)).toBe(1_000);
  expect(done.toSorted((a, b) => a - b)).toEqual([...Array(300).keys(), 1_000, 1_001, 1_003].filter((n) => n !== 107));
  expect(tokens).toEqual([...new Set(tokens)].toSorted((a, b) => a - b));
  expect([tokens.length, failures.filter((isDead) => isDead).length]).toEqual([3, 1]);
  for await (const { id, data, error, attempts } of queue.dead()) {
    expect([data.n, error.message, attempts]).toEqual([107, 'no 3', 3]);
    expect([await queue.retry(id), await queue.retry(id), await queue.remove(id)]).toEqual([true, false, true]);
  }
  expect(await db.text.map('queue/')).toEqual(new Map());
}

/** Exercises lost responses, the outbox, pausing, results and clearing. */
async function administration(db: ValueSpace): Promise<void> {
  const queue = new Queue<Task>(db, 'admin');
  const done: number[] = [];
  const worker = queue.work(({ data }) => done.push(data.n) && data.n * 2);
  const txn = db.kv.txn.bind(db.kv);
  db.kv.txn = async (...args) => {
    const response = await txn(...args);
    if (!args[0].success?.[0]?.requestTxn?.success[0]?.requestPut) return response;
    // The response to add is lost after the job has completed.
    db.kv.txn = txn;
    await idle(queue);
    throw new KvError('leaderChanged');
  };
  await queue.add({ n: 1 }, { id: 'lost', ifExists: 'reject', timeoutMs: 60_000 });
  const { ops } = queue.prepare({ n: 2 });
  // The second commit fills the transaction to etcd's default limit.
  for (const count of [1, 128 - ops.length]) {
    const puts = Array.from({ length: count - 1 }, (_, i) => op.put(`order/${i}`, 'paid'));
    const { responses } = await db.kv.txn({ success: [...puts, ...ops, op.get('order/', { prefix: true })] });
    expect([responses.length, responses.at(-1)!.responseRange!.count]).toEqual([count + 1, count - 1]);
    await idle(queue);
  }
  await queue.pause();
  const id = await queue.add({ n: 3 }, { keepResultMs: 60_000 });
  const result = queue.result(id);
  expect(await queue.get(id)).toMatchObject({ state: 'ready' });
  await queue.resume();
  expect(await result).toBe(6);
  await worker.close();
  expect(done).toEqual([1, 2, 2, 3]);
  await queue.addAll([{ n: 4 }, { n: 5 }], { optionsFor: ({ n }) => ({ delayMs: n === 4 ? 0 : 60_000 }) });
  expect(await queue.clear()).toBe(2);
}

/** Adds large jobs until the store rejects one. Returns the number that were added. */
async function fill(queue: Pick<Queue<Task>, 'add'>): Promise<number> {
  for (let n = 0; ; n++) {
    try {
      await queue.add({ n, padding: 'x'.repeat(50_000) });
    } catch (error) {
      expect(error).toMatchObject({ code: 'noSpace' });
      return n;
    }
  }
}

/** Runs the backlog on two new workers, and checks that each job ran once. */
async function expectDrained(queue: Queue<Task>): Promise<void> {
  const { ready } = await queue.counts();
  const done: number[] = [];
  const workers = [1, 2].map(() => queue.work(({ data }) => done.push(data.n), { concurrency: 4, onProblem() {} }));
  await idle(queue);
  await Promise.all(workers.map((worker) => worker.close()));
  expect(ready).toBeGreaterThan(10);
  expect([done.length, new Set(done).size]).toEqual([ready, ready]);
}

describe('a queue processes every job', () => {
  test('on an embedded member', async () => {
    const db = await open({ inMemory: true, tuning: { maxTxnOps: 128 } });
    await scenario(db);
    await administration(db);
    await db.close();
  });

  test('with a low limit on the operations of a transaction', async () => {
    const db = await open({ inMemory: true, tuning: { maxTxnOps: 8 } });
    const queue = new Queue<number>(db, 'tasks');
    const numbers = [...Array(60).keys()];
    await queue.addAll(numbers, { keepResultMs: 60_000, optionsFor: (n) => ({ id: `${n}` }) });
    await queue.addAll(numbers, { delayMs: 60_000 });
    const listed: number[] = [];
    for await (const { data } of queue.list('ready')) listed.push(data);
    const worker = queue.work(({ data }) => data, { concurrency: 30 });
    const results = await Promise.all(numbers.map((n) => queue.result(`${n}`)));
    await worker.close();
    expect([listed, results, await queue.clear()]).toEqual([numbers, numbers, 60]);
    await db.close();
  });

  test('that nearly fills a request, with a warning', async () => {
    const db = await open({ inMemory: true, tuning: { maxRequestBytes: 50_000 } });
    const queue = new Queue<string>(db, 'tasks');
    const warning = once(process, 'warning');
    const id = await queue.add('x'.repeat(49_000), { keepResultMs: 60_000 });
    expect(await warning).toMatchObject([{ message: expect.stringContaining('nearly fills a request') }]);
    await expect(queue.add('x'.repeat(50_000))).rejects.toMatchObject({ code: 'requestTooLarge' });
    const worker = queue.work(({ data }) => data.length);
    expect(await queue.result(id)).toBe(49_000);
    await worker.close();
    await db.close();
  });

  test('when more are due than fit in one page', async () => {
    const db = await open({ inMemory: true });
    const queue = new Queue<Task>(db, 'tasks');
    const tasks = Array.from({ length: 2_500 }, (_, n) => ({ n }));
    await queue.addAll(tasks.slice(0, 1_200), { delayMs: 1 });
    await queue.addAll(tasks.slice(1_200));
    const done = new Set<number>();
    const workers = [1, 2].map(() => queue.work(({ data }) => done.add(data.n), { concurrency: 50 }));
    await idle(queue);
    expect(done.size).toBe(tasks.length);
    await Promise.all(workers.map((worker) => worker.close()));
    await db.close();
  });

  test('by priority, when more are due than a worker keeps in memory', async () => {
    const db = await open({ inMemory: true });
    const queue = new Queue<Task>(db, 'tasks');
    await queue.addAll(Array(3_200).fill({ n: 0 }), { delayMs: 1 });
    const id = await queue.add({ n: 1 }, { delayMs: 1, priority: 100 });
    const { readyAtMs } = (await queue.get(id))!;
    await waitFor('the due time', 30_000, async () => (Date.now() > readyAtMs! ? true : undefined));
    const first = await new Promise((resolve) => {
      const worker = queue.work((job) => resolve(worker.close().then(() => job.id)));
    });
    expect(first).toBe(id);
    const { value: promoted } = await queue.list('ready').next();
    expect(await queue.get(promoted!.id)).toMatchObject({ state: 'ready' });
    expect([await queue.remove(promoted!.id), await queue.clear()]).toEqual([true, 3_199]);
    await db.close();
  });

  test('and an idle worker closes promptly without a quorum', async () => {
    const ports = await freePorts(3);
    const members = Object.fromEntries(ports.map((port, i) => [`m${i}`, `http://127.0.0.1:${port}`]));
    const dbs = await Promise.all(
      Object.keys(members).map((name) => open({ name, inMemory: true, cluster: { members } })),
    );
    const queue = new Queue<Task>(dbs[2]!, 'tasks');
    const worker = queue.work(() => {});
    await queue.add({ n: 1 });
    await idle(queue);
    await dbs[0]!.close();
    await dbs[1]!.close();
    const startMs = performance.now();
    await worker.close();
    // It takes one second, whereas revoking a lease has a default timeout of 15 seconds.
    expect(performance.now() - startMs).toBeLessThan(10_000);
    await dbs[2]!.close();
  });

  test('in a namespace of etcd', needsEtcd, async () => {
    const etcd = await EtcdProcess.start({ installation: etcdsToCompare().at(-1)! });
    const client = new Client({ endpoints: [etcd.endpoint] });
    try {
      await scenario(client.namespace('tenant/7/'));
      await administration(client.namespace('tenant/8/'));
    } finally {
      client.close();
      etcd.stop();
    }
  });
});

describe('a backlog', () => {
  const quiet = { debug() {}, info() {}, warn() {}, error() {} };
  const small = () => {
    const dataDir = mkdtempSync(join(tmpdir(), 'quorate-queue-'));
    onTestFinished(() => rmSync(dataDir, { recursive: true }));
    return { dataDir, logger: quiet, tuning: { quotaBackendBytes: 3_000_000 } };
  };

  test('is capped before it fills the store', async () => {
    const db = await open(small());
    const queue = new Queue<Task>(db.namespace('tenant/'), 'tasks');
    await fill(queue);
    expect((await db.maintenance.alarmList()).alarms).toEqual([]);
    await expectDrained(queue);
    await queue.add({ n: 0 });
    await db.close();
  });

  test.each([
    ['tiny', 1],
    ['large', 50_000],
  ])('of %s jobs does not block add while history fills the store', async (_, length) => {
    const options = small();
    const autoCompaction = { mode: 'periodic', periodMs: 86_400_000 } as const;
    const db = await open({ ...options, tuning: { ...options.tuning, autoCompaction } });
    const queue = new Queue<string>(db, 'tasks');
    await queue.addAll(Array(25).fill('x'.repeat(length)));
    for (let i = 0; i < 100; i++) await queue.remove(await queue.add('x'.repeat(50_000)));
    expect((await queue.counts()).ready).toBe(25);
    await db.close();
  });

  test('is drained while puts of its handle keep waiting for space', async () => {
    const db = await open(small());
    const queue = new Queue<Task>(db, 'tasks');
    await queue.addAll([...Array(20).keys()].map((n) => ({ n })));
    const value = 'x'.repeat(1_000_000);
    let isDrained = false;
    let rejected = 0;
    const overfill = async (): Promise<void> => {
      for (let i = 0; !isDrained; i++) await db.text.put(`filler/${i}`, value).catch(() => rejected++);
    };
    const filling = overfill();
    await waitFor('a full store', 30_000, async () => (rejected > 0 ? true : undefined));
    await expectDrained(queue);
    isDrained = true;
    await filling;
    await db.close();
  });

  test('is drained while etcd has a NOSPACE alarm', needsEtcd, async () => {
    const flags = ['--quota-backend-bytes=3000000'];
    const etcd = await EtcdProcess.start({ installation: etcdsToCompare().at(-1)!, flags });
    const client = new Client({ endpoints: [etcd.endpoint] });
    try {
      const queue = new Queue<Task>(client, 'tasks');
      await queue.addAll(Array.from({ length: 30 }, (_, n) => ({ n })));
      await fill({ add: async ({ n, padding }) => String(await client.text.put(`other/${n}`, padding!)) });
      await waitFor('the alarm', 30_000, async () => (await client.maintenance.alarmList()).alarms[0]);
      await expect(new Queue(client, 'tasks').add({ n: 30 })).rejects.toMatchObject({ code: 'noSpace' });
      await expectDrained(queue);
    } finally {
      client.close();
      etcd.stop();
    }
  });
});

/** Starts a worker process that commits each job's effect together with its completion. */
function startWorker(endpoints: readonly string[]): ChildProcess {
  const program = `
    import { Client, op } from 'quorate/client';
    import { Queue } from 'quorate/queue';
    const db = new Client({ endpoints: ${JSON.stringify(endpoints)} });
    new Queue(db, 'tasks').work(async (job) => {
      await new Promise((resolve) => setTimeout(resolve, 5));
      const result = op.put('done/' + job.data.n, job.id);
      await db.kv.txn({ compare: [job.isOwner()], success: [result, ...job.finishOps()] });
    }, { concurrency: 3, ttl: 2 });
  `;
  return spawn(process.execPath, ['--input-type=module', '-e', program], { cwd: root, stdio: 'inherit' });
}

test('jobs survive the crash of a worker and of the leader', async () => {
  const cluster = await KvdCluster.start(3);
  const client = new Client({ endpoints: cluster.endpoints });
  const workers = Array.from({ length: 3 }, () => startWorker(cluster.endpoints));
  const doneCount = async (): Promise<number> =>
    (await client.kv.get('done/', { prefix: true, countOnly: true })).count;
  const reach = (count: number): Promise<true> =>
    waitFor(`${count} jobs`, 60_000, async () => ((await doneCount()) >= count ? true : undefined));
  try {
    const queue = new Queue<Task>(client, 'tasks');
    // On a busy machine, a worker can repeatedly stall for longer than its lease's TTL.
    const manyAttempts = { attempts: 1_000, backoffMs: 100 };
    await queue.addAll(
      Array.from({ length: 250 }, (_, n) => ({ n })),
      manyAttempts,
    );
    await reach(50);
    workers[0]!.kill('SIGKILL');
    await reach(100);
    await (await leaderOf(cluster)).kill('SIGKILL');
    await idle(queue);
    const { kvs } = await client.kv.get('done/', { prefix: true });
    expect(kvs.length).toBe(250);
    expect(kvs.filter(({ version }) => version > 1)).toEqual([]);
    expect((await queue.counts()).dead).toBe(0);
  } finally {
    for (const worker of workers) {
      const isOver = worker.exitCode !== null || worker.signalCode !== null;
      if (!isOver && worker.kill('SIGKILL')) await once(worker, 'exit');
    }
    client.close();
    await cluster.close();
  }
});
