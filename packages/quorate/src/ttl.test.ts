/** The `ttl` of a key across downtime, on each kind of handle. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Clock, Deferred, silentLogger, sleep } from '@quorate/base';
import { nodeClock } from '@quorate/runtime';
import { expect, onTestFinished, test, vi } from 'vitest';
import { nodePlatform } from './node-platform.ts';
import { openOn } from './open.ts';
import type { DurableOptions } from './options.ts';
import type { Quorate } from './quorate.ts';
import type { Platform } from './replicas/platform.ts';
import { sourcePlatform } from './testing/source-thread.ts';

const hourMs = 3_600_000;

/** The wall clock is `clock.behindMs` slow on this thread. */
function setUp(behindMs = 10 * hourMs) {
  const directory = mkdtempSync(join(tmpdir(), 'ttl-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const clock = { behindMs };
  const wall = vi.spyOn(nodeClock, 'wallMs').mockImplementation(() => Date.now() - clock.behindMs);
  onTestFinished(() => wall.mockRestore());
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (message: string) => void warnings.push(message), with: () => logger };
  const start = async (options: Partial<DurableOptions> = {}, overrides: Partial<Platform> = {}): Promise<Quorate> => {
    const platform = options.thread === true ? await sourcePlatform(directory) : nodePlatform;
    const db = await openOn({ ...platform, ...overrides }, { dataDir: join(directory, 'data'), logger, ...options });
    onTestFinished(() => db.close());
    return db;
  };
  return { clock, start, warnings };
}

async function write(db: Quorate): Promise<void> {
  await db.text.put('token', 'x', { ttl: 900 });
  await db.text.put('day', 'x', { ttl: 86_400 });
  await db.kv.put('held', 'x', { lease: (await db.lease.grant(60)).id });
}

async function keysOf(db: Quorate): Promise<string[]> {
  return [...(await db.text.map('')).keys()];
}

test.for([false, true])('an overdue key is gone at the first read after open, with thread: %s', async (thread) => {
  const { clock, start } = setUp();
  const earlier = await start();
  await write(earlier);
  await earlier.close();
  clock.behindMs = 0;

  const db = await start({ thread });
  expect(await keysOf(db)).toEqual(['day', 'held']);
  expect(Math.round((await db.text.ttl('day'))! / 3_600)).toBe(14);
});

test('an overdue key is gone at the first read after the takeover of a shared directory', async () => {
  const { clock, start } = setUp();
  const [owner, other] = [await start({ shared: true }), await start({ shared: true })];
  await write(other);
  await owner.close();
  clock.behindMs = 0;

  expect(await keysOf(other)).toEqual(['day', 'held']);
});

/** Returns a clock for one `open` whose timeout is a matter of hours, and a promise for when that is paused. */
function timeoutClock(): { clock: Clock; paused: Promise<void> } {
  const paused = new Deferred<void>();
  const clock: Clock = {
    nowMs: () => nodeClock.nowMs(),
    wallMs: () => nodeClock.wallMs(),
    soon: (callback) => nodeClock.soon(callback),
    after: (delayMs, ...rest) =>
      delayMs > hourMs ? { cancel: () => paused.resolve() } : nodeClock.after(delayMs, ...rest),
  };
  return { clock, paused: paused.promise };
}

test('the timeout of open is paused until overdue keys are deleted, also in a process that is not the owner', async () => {
  const { clock, start, warnings } = setUp();
  const earlier = await start();
  await write(earlier);
  await earlier.close();
  clock.behindMs = 0;
  const timeouts = [timeoutClock(), timeoutClock()];
  // The backlog shrinks, but lasts until both timeouts are paused.
  let backlog = Number.MAX_SAFE_INTEGER;
  let arePaused = false;
  const onMemberStarted: Platform['onMemberStarted'] = ({ leases }) => {
    const query = leases.overdueCount.bind(leases);
    leases.overdueCount = () => (arePaused ? query() : sleep(nodeClock, 5).then(() => backlog--));
  };

  const opening = timeouts.map(({ clock }) =>
    start({ shared: true, timeoutMs: 2 * hourMs }, { clock, onMemberStarted }),
  );
  await Promise.all(timeouts.map(({ paused }) => paused));
  arePaused = true;

  for (const db of await Promise.all(opening)) expect(await keysOf(db)).toEqual(['day', 'held']);
  expect(warnings).toEqual([]);
});

test('a clock that is years off deletes nothing, and causes a warning', async () => {
  const { clock, start, warnings } = setUp(0);
  const earlier = await start();
  await write(earlier);
  await earlier.close();

  for (clock.behindMs of [Date.now() - hourMs, -10 * 365 * 24 * hourMs]) {
    warnings.length = 0;
    const db = await start();
    expect(await keysOf(db)).toEqual(['day', 'held', 'token']);
    expect(warnings).toContainEqual(expect.stringContaining('check the system clock'));
    await db.close();
  }
});

test('rejects a keep-alive for the lease of a ttl, but not for a lease whose client chose the same ID', async () => {
  const { start, warnings } = setUp(0);
  const db = await start();
  await db.text.put('token', 'x', { ttl: 900 });
  const { lease: id } = (await db.kv.get('token')).kvs[0]!;

  await expect(db.lease.keepAliveOnce(id)).rejects.toMatchObject({ code: 'leaseNotFound' });
  expect(warnings).toContainEqual(expect.stringContaining('use touch()'));
  expect(await db.text.get('token')).toBe('x');

  await db.lease.revoke(id);
  await db.lease.grant(900, { id });
  expect((await db.lease.keepAliveOnce(id)).ttl).toBe(901);
});
