/**
 * A virtual year of an application with default options, apart from a quota of 64 MiB: growing
 * records, sessions, mixed TTLs, jobs with history and pub/sub. Each month ends with a backup and a
 * restart, which a watch that was quiet all month must survive. It prints the resources by month.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Quorate } from '@quorate/quorate';
import { AcceleratedHost } from '@quorate/quorate/testing';
import { SessionStore } from '@quorate/recipes/express-session';
import { publish, subscribe } from '@quorate/recipes/pubsub';
import { Queue } from '@quorate/recipes/queue';
import type { SessionData } from 'express-session';
import { expect, onTestFinished, test, vi } from 'vitest';

const hourMs = 3_600_000;
const hoursPerMonth = 730;
const ordersPerHour = 9;
const sessionCount = 3;
const jobsPerDay = 10;
const quotaBackendBytes = 64 * 1024 ** 2;
const soon = { timeout: 30_000, interval: 5 };

test('a year of ordinary use needs no operator', { timeout: hourMs }, async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-year-'));
  const host = new AcceleratedHost();
  const start = () => host.open({ dataDir: join(directory, 'data'), shared: true, tuning: { quotaBackendBytes } });
  let db = await start();
  onTestFinished(() => db.close().then(() => rmSync(directory, { recursive: true })));
  const months: Usage[] = [];
  let [hour, jobCount, messageCount] = [0, 0, 0];

  for (let month = 1; month <= 12; month++) {
    const successor = await start();
    const config = successor.text.watch('config');
    await config.created;
    const subscription = await subscribe(successor, 'hours', (message) => {
      if (message === messageCount) messageCount++;
    });
    for (; hour < month * hoursPerMonth; hour++) {
      await writeOneHour(db, hour);
      if (hour % 24 === 0) jobCount += await runJobs(db);
      await host.leap(hourMs);
      await sleep(2);
    }
    await vi.waitUntil(() => messageCount === hour, soon);
    subscription.close();
    months.push(await usageOf(db));
    console.log(JSON.stringify({ month, ...months.at(-1) }));
    await db.backup(join(directory, 'backup.db'));
    rmSync(join(directory, 'backup.db'));

    await db.close();
    db = successor;
    await db.text.put('config', `${month}`);
    for await (const { value } of config) {
      expect(value).toBe(`${month}`);
      break;
    }
  }

  const orders = Array.from({ length: hour * ordersPerHour }, (_, id) => orderOf(id));
  expect([...(await db.text.map('order/')).values()]).toEqual(orders.map(([, value]) => value));
  expect(await db.json.get('tenant/orders')).toBe(orders.length);
  expect(await queueOf(db).counts()).toEqual({ ready: 0, delayed: 0, active: 0, dead: 0, completed: jobCount });
  const sessions = new SessionStore(db);
  expect(await promisify(sessions.get.bind(sessions))('0')).toMatchObject({ lastOrder: orders.length - 1 });
  await expect.poll(async () => (await db.text.map('code/')).size, soon).toBe(0);
  // Tokens live for 15 days on average, and at this low rate, only a few fall into each expiry window.
  const unexpiredWrites = 15 * 24 * ordersPerHour;
  expect(months[0]!.leases).toBeLessThan(unexpiredWrites / 2);
  expect(Math.max(...months.map(({ leases }) => leases))).toBeLessThan(1.1 * months[0]!.leases);
  expect(Math.max(...months.map(({ fileBytes }) => fileBytes))).toBeLessThan(1.25 * quotaBackendBytes);
  // Only the key index may grow.
  expect(months[11]!.heapBytes - months[1]!.heapBytes).toBeLessThan(300 * orders.length);
});

interface Usage {
  readonly leases: number;
  readonly heapBytes: number;
  readonly fileBytes: number;
  readonly inUseBytes: number;
}

/** Writes lasting records between short-lived ones, which leaves pages partly empty. */
async function writeOneHour(db: Quorate, hour: number): Promise<void> {
  const sessions = new SessionStore(db);
  const save = promisify(sessions.set.bind(sessions));
  for (let id = hour * ordersPerHour; id < (hour + 1) * ordersPerHour; id++) {
    const session = { cookie: { originalMaxAge: 24 * hourMs }, lastOrder: id, cart: 's'.repeat(400) };
    await Promise.all([
      db.text.put(...orderOf(id)),
      db.text.put(`code/${id}`, 'code', { ttl: 60 }),
      db.text.put(`token/${id % 20}`, 'token', { ttl: 1 + ((id * 611_953) % (30 * 86_400)) }),
      db.namespace('tenant/').json.update<number>('orders', (count = 0) => count + 1),
      ...Array.from({ length: sessionCount }, (_, user) => save(`${user}`, session as unknown as SessionData)),
    ]);
  }
  await publish(db, 'hours', hour);
}

function orderOf(id: number): [string, string] {
  return [`order/${String(id).padStart(8, '0')}`, `${id}`.padEnd(300, 'r')];
}

/** A worker runs only between two leaps of the clock, which its lease would not survive. */
async function runJobs(db: Quorate): Promise<number> {
  const queue = queueOf(db);
  let count = 0;
  await Promise.all(Array.from({ length: jobsPerDay }, (_, i) => queue.add(i)));
  const worker = queue.work(() => ++count, { concurrency: jobsPerDay });
  await vi.waitUntil(() => count === jobsPerDay, soon);
  await worker.close();
  return count;
}

function queueOf(db: Quorate): Queue<number> {
  return new Queue(db, 'invoices', { keepCompletedCount: 10_000 });
}

async function usageOf(db: Quorate): Promise<Usage> {
  const { dbSize, dbSizeInUse } = await db.maintenance.status();
  const leases = (await db.rpc.lease.leaseLeases({})).leases.length;
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();
  return { leases, heapBytes: process.memoryUsage().heapUsed, fileBytes: dbSize, inUseBytes: dbSizeInUse };
}
