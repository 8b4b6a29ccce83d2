/** How recipes treat their callers: async context, argument ownership, and use as callbacks. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { promisify } from 'node:util';
import { Client, open, type ValueSpace } from 'quorate';
import { Cache } from 'quorate/cache';
import { SessionStore } from 'quorate/fastify-session';
import { type Job, Queue } from 'quorate/queue';
import { schedule } from 'quorate/scheduler';
import { quorateDriver } from 'quorate/unstorage';
import { afterAll, describe, expect, test } from 'vitest';
import { runModule } from '../../support/cli/kvctl.ts';

const member = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
const client = new Client({ endpoints: [`127.0.0.1:${member.clientPorts[0]}`] });
afterAll(async () => {
  client.close();
  await member.close();
});

const soon = { timeout: 30_000 };
const cookie = { expires: null };
const spaces: [string, ValueSpace][] = [
  ['an embedded member', member.namespace('embedded/')],
  ['a client', client.namespace('remote/')],
];

describe.each(spaces)('on %s', (_, db) => {
  test("callbacks run in their caller's async context", async () => {
    const storage = new AsyncLocalStorage<string>();
    const expected = new Set<string>();
    const seen = new Set<string>();
    const queue = new Queue<string>(db, 'context');
    const cache = new Cache(db, 'context', { ttl: 60 });
    const sessions = new SessionStore(db);
    const driver = quorateDriver(db);
    // Two callers share each object, so their requests share batches, leases and watch streams.
    const callers = ['ada', 'ben'].map((caller) =>
      storage.run(caller, async () => {
        const probe = (name: string) => {
          expected.add(`${name} of ${caller} in ${caller}`);
          return (): void => void seen.add(`${name} of ${caller} in ${storage.getStore()}`);
        };
        const [onJob, onOptions] = [probe('handler'), probe('optionsFor')];
        const handler = ({ attempt }: Job<string>) => (attempt === 1 ? Promise.reject(new Error('failed')) : onJob());
        const options = { onCompleted: probe('onCompleted'), onFailed: probe('onFailed') };
        const worker = new Queue<string>(db, caller).work(handler, options);
        const ticks = schedule(db, caller, { cron: '* * * * * *' }, probe('run'));
        sessions.set(caller, { cookie }, probe('session callback'));
        const [unwatch] = await Promise.all([
          driver.watch!(probe('watch')),
          cache.get(caller, probe('loader')),
          queue.addAll([caller], { optionsFor: () => onOptions() ?? {} }),
        ]);
        return () => Promise.all([worker.close(), ticks.close(), unwatch()]);
      }),
    );
    const closers = await Promise.all(callers);
    await storage.run('another caller', async () => {
      for (const name of ['ada', 'ben']) await new Queue(db, name).add('job', { backoffMs: 1 });
      await driver.setItem!('key', 'value', {});
    });
    await expect.poll(() => seen.size, soon).toBeGreaterThanOrEqual(expected.size);
    await Promise.all(closers.map((close) => close()));
    cache.close();
    expect(seen).toEqual(expected);
  });

  test('callers can reuse their arguments right after a call', async () => {
    const bytes = Buffer.from('old');
    const value = { cookie, user: 'old' };
    const queue = new Queue(db, 'reuse');
    const cache = new Cache(db, 'reuse', { ttl: 61 });
    const sessions = new SessionStore(db, { ttl: 500 });
    const driver = quorateDriver(db, { ttl: 1_234 });
    const calls = [
      driver.setItemRaw!('raw', bytes, {}),
      queue.add(value, { id: 'a' }),
      cache.set('a', value),
      promisify(sessions.set).call(sessions, 'reuse', value),
    ];
    bytes.write('new');
    value.user = 'new';
    await Promise.all(calls);
    const session = await promisify(sessions.get).call(sessions, 'reuse');
    expect(String(await driver.getItemRaw!('raw', {}))).toBe('old');
    expect([(await queue.get('a'))?.data, await cache.get('a'), session]).toEqual(
      Array(3).fill({ cookie, user: 'old' }),
    );
    cache.close();
  });
});

test('a ttl that was meant as milliseconds causes one warning', async () => {
  // Warnings are emitted once per process, so this needs a new one.
  const { stderr } = await runModule(`
    import { open } from 'quorate';
    import { Cache } from 'quorate/cache';
    import { SessionStore } from 'quorate/fastify-session';
    import { Queue } from 'quorate/queue';
    import { RateLimiter } from 'quorate/rate-limiter';
    import { quorateDriver } from 'quorate/unstorage';
    const db = await open({ inMemory: true });
    await new Cache(db, 'a', { ttl: 60_000 }).set('key', 1);
    new SessionStore(db, { ttl: 1_800_000 });
    await quorateDriver(db, { ttl: 5_000 }).setItem('key', 'value');
    const queue = new Queue(db, 'a');
    const worker = queue.work(() => {}, { ttl: 30_000 });
    await queue.result(await queue.add(1, { keepResultMs: 1_000 }));
    await worker.close();
    for (const ttl of [1_000, 3_600, 9_000, 86_400, 15_000, 20_000]) await db.lease.grant(ttl);
    for (const duration of [3_600, 86_400, 900_000]) new RateLimiter(db, 'a', { points: 1, duration });
    await db.close();
  `);
  const suggestions = ['ttl: 60', 'ttl: 1800', 'ttl: 5', 'ttl: 30', 'ttl: 15', 'duration: 900'];
  expect(stderr.match(/(?<=did you mean )\w+: \d+/g)).toEqual(suggestions);
});
