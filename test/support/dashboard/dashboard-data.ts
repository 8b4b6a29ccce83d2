/**
 * Sample data for the dashboard: keys, a collection, locks, an election, standby groups, queues and schedules.
 */

import { Client, Election, Mutex, Session, StandbyGroup } from 'quorate/client';
import { Collection, each } from 'quorate/collection';
import { Queue } from 'quorate/queue';
import { schedule } from 'quorate/scheduler';
import { vi } from 'vitest';

export const markup = '<img src=x onerror="document.title=1"><script>document.title = 2</script>';
const reversed = 'user\u202egnp.exe';
export const longLine: string = 'x'.repeat(1_000_000);

function untilAborted(signal: AbortSignal, started: () => void): Promise<void> {
  started();
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve()));
}

/** Fills the cluster. `close` releases the leases and stops everything that is still running. */
export async function fillForDashboard(endpoints: readonly string[]): Promise<{ close: () => Promise<void> }> {
  const client = new Client({ endpoints: [...endpoints] });
  const { kv } = client;
  for (const color of ['red', 'green', 'blue']) await kv.put('shop/config/color', color);
  for (const max of [10, 20, 50]) {
    await kv.put('shop/config/limits', JSON.stringify({ max, min: 1, hosts: ['a.example', 'b.example'] }));
  }
  await kv.put('shop/config/gone', 'was here');
  await kv.delete('shop/config/gone');
  await Promise.all(Array.from({ length: 120 }, (_, i) => kv.put(`shop/orders/${1_000 + i}`, `order ${i}`)));
  await kv.put(`odd/${markup}`, markup);
  await kv.put(`odd/${reversed}`, `${reversed}\u0007\n\u200bשלום`);
  await kv.put('odd/long', longLine);
  await kv.put('odd/bytes', Buffer.from([0, 1, 254, 255, 72, 105]));
  await fillCollection(client);
  const sessions = [await Session.open(client, { ttl: 60 }), await Session.open(client, { ttl: 60 })] as const;
  for (const [i, { lease }] of sessions.entries()) await kv.put(`services/billing-${i + 1}`, 'up', { lease });
  await new Mutex(sessions[0], 'locks/nightly-report').lock();
  // The waiters block until their sessions close.
  new Mutex(sessions[1], 'locks/nightly-report').lock().catch(() => {});
  await new Election(sessions[1], 'elections/scheduler').campaign('scheduler on host-b');
  new Election(sessions[0], 'elections/scheduler').campaign('scheduler on host-a').catch(() => {});
  const end = new AbortController();
  await new Promise<void>((isActive) => {
    for (const name of ['rack-1', 'rack-2']) {
      const group = new StandbyGroup(client, 'monitoring', { name, address: `${name}.example` });
      group.run(({ signal }) => untilAborted(signal, isActive), { signal: end.signal }).catch(() => {});
    }
  });
  const queues = await fillQueues(client);
  return {
    close: async () => {
      end.abort();
      await Promise.all(queues.map((queue) => queue.close({ timeoutMs: 1_000 }).catch(() => {})));
      await Promise.all(sessions.map((session) => session.close().catch(() => {})));
      client.close();
    },
  };
}

async function fillCollection(client: Client): Promise<void> {
  type Customer = { email: string; city: string; age: number; tags: string[] };
  const customers = new Collection<Customer>(client, 'customers', {
    unique: ['email'],
    indexes: [['city', 'age'], each('tags')],
  });
  const cities = ['Oslo', 'Lima', markup];
  await customers.putAll(
    Array.from({ length: 30 }, (_, i): [string, Customer] => [
      `c${100 + i}`,
      { email: `user-${i}@example.com`, city: cities[i % 3]!, age: 20 + i, tags: ['newsletter'] },
    ]),
  );
}

/** Adds jobs that fail their only attempt with `error`, and waits until they are dead. */
export async function addDeadJobs(queue: Queue, jobs: Readonly<Record<string, unknown>>, error: Error): Promise<void> {
  for (const [id, data] of Object.entries(jobs)) await queue.add(data, { id, attempts: 1 });
  let remaining = Object.keys(jobs).length;
  let onAllDead = (): void => {};
  const allDead = new Promise<void>((resolve) => {
    onAllDead = resolve;
  });
  const worker = queue.work(() => Promise.reject(error), { onFailed: () => --remaining === 0 && onAllDead() });
  await allDead;
  await worker.close();
}

/** Completes 12 jobs and then the first id again, after a failed attempt. Only the history remains. */
async function addHistory(client: Client): Promise<void> {
  const invoices = new Queue<{ order: number }>(client, 'invoices', { keepCompletedCount: 100 });
  const orders = Array.from({ length: 12 }, (_, i) => ({ order: 10 + i }));
  await invoices.addAll(orders, { optionsFor: ({ order }) => ({ id: `invoice-${order}` }) });
  const worker = invoices.work(
    ({ data: { order }, attempt }) => {
      if (order === 0 && attempt === 1) throw new Error('the PDF renderer timed out');
      return order === 0 ? markup : order === 21 ? longLine.slice(0, 20_000) : { file: `${order}.pdf` };
    },
    { onFailed: () => {} },
  );
  const drained = (): Promise<boolean> =>
    vi.waitUntil(async () => (await client.kv.get('queue/invoices/job/', { prefix: true })).count === 0, 30_000);
  await drained();
  await invoices.add({ order: 0 }, { id: 'invoice-10', backoffMs: 10 });
  await drained();
  await worker.close();
}

/** Returns the workers and schedules that keep running. */
async function fillQueues(client: Client): Promise<{ close: (limits: { timeoutMs: number }) => Promise<void> }[]> {
  const emails = new Queue(client, 'emails');
  const bounced = {
    'welcome-1041': { to: 'a@example.com', template: 'welcome' },
    'invoice-2210': { to: 'b@example.com', invoice: 2210 },
  };
  await addDeadJobs(
    emails,
    bounced,
    new Error('could not send the message', { cause: new Error('550 mailbox unavailable') }),
  );
  await emails.pause();
  await emails.add({ to: 'c@example.com', template: 'digest' }, { id: 'digest-77', priority: -1 });
  await emails.addAll(Array.from({ length: 120 }, (_, i) => ({ to: `user-${i}@example.com`, template: 'welcome' })));
  await emails.add({ to: 'd@example.com', template: 'reminder' }, { delayMs: 86_400_000 });
  await addDeadJobs(
    new Queue(client, 'webhooks'),
    { [markup]: markup, [reversed]: { longLine: longLine.slice(0, 20_000) } },
    new Error(markup),
  );
  await client.kv.put('queue/webhooks/dead/invalid', markup);
  await addHistory(client);
  await new Queue(client, 'imports').addAll(Array.from({ length: 300 }, (_, row) => ({ row })));
  await new Queue(client, 'reminders').add({}, { delayMs: 86_400_000 });
  // Some tests kill members, which the workers would report as process warnings.
  const quiet = { onProblem: (): void => {} };
  const payments = new Queue(client, 'payments');
  const charges = Array.from({ length: 25 }, (_, i) => ({ customer: 4_100 + i, cents: 1_999 }));
  await payments.addAll(charges, {
    backoffMs: 3_600_000,
    optionsFor: ({ customer }) => ({ id: `charge-${customer}` }),
  });
  const declined = new Error('could not reach the payment provider', { cause: new Error('503 Service Unavailable') });
  const failsOnce = { attempts: 1, onFailed: (): void => {}, ...quiet };
  // A recorded run in the past makes the schedule run now.
  await client.json.put('queue/schedule:backup/last-run', { dueMs: Date.now() - 2 * 86_400_000 });
  const backup = schedule(client, 'backup', { cron: '30 2 * * *', ...failsOnce }, () => {
    throw new Error('upload failed: access denied');
  });
  const exports = new Queue(client, 'exports');
  const exportId = await exports.add({ table: 'orders' }, { id: 'export-orders' });
  const retired = schedule(client, 'old-digest', { cron: '0 6 * * 1', ...quiet }, () => {});
  const running = [
    exports.work((job) => untilAborted(job.signal, () => void job.updateProgress({ rows: 4_200, of: 10_000 })), quiet),
    backup,
    payments.work(() => Promise.reject(declined), quiet),
    new Queue(client, 'thumbnails').work(() => {}, quiet),
    schedule(client, 'nightly-report', { cron: '0 3 * * *', timeZone: 'Europe/Berlin', ...quiet }, () => {}),
    schedule(client, 'cleanup', { cron: '*/15 * * * *', ...quiet }, () => {}),
  ];
  for (const prefix of [
    'queue/thumbnails/worker/',
    'queue/schedule:nightly-report/last-run',
    'queue/schedule:old-digest/last-run',
  ])
    await vi.waitUntil(async () => (await client.kv.get(prefix, { prefix: true })).count > 0, 30_000);
  await vi.waitUntil(async () => (await payments.counts()).delayed === charges.length, 30_000);
  await vi.waitUntil(() => backup.lastOutcome(), 30_000);
  await vi.waitUntil(async () => (await exports.get(exportId))?.progress, 30_000);
  await retired.close();
  return running;
}
