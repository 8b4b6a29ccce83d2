/** `withLock` on an embedded member whose event loop is blocked for longer than the lock's TTL. */
import { nodeClock } from '@quorate/runtime';
import { expect, onTestFinished, test } from 'vitest';
import { open, type Quorate } from './index.ts';

/** Opens a member. `block` lets 11 s pass without firing any timer. */
async function openBlockable(): Promise<{ db: Quorate; block: () => string }> {
  let blockedMs = 0;
  const clock = {
    ...nodeClock,
    nowMs: () => nodeClock.nowMs() + blockedMs,
    wallMs: () => nodeClock.wallMs() + blockedMs,
  };
  const db = await open({ inMemory: true, clock });
  onTestFinished(() => db.close());
  const block = (): string => {
    blockedMs += 11_000;
    return 'done';
  };
  return { db, block };
}

test('resolves if the lock had no other holder, and releases it', async () => {
  const { db, block } = await openBlockable();
  expect(await db.withLock('lock', block)).toBe('done');
  expect(await db.namespace('app/').withLock('lock', block)).toBe('done');
  expect(await db.tryWithLock('lock', block)).toEqual({ isAcquired: true, value: 'done' });
  expect((await db.kv.get('', { prefix: true })).count).toBe(0);
});

test('rejects if the key of the lock is gone', async () => {
  const { db, block } = await openBlockable();
  const broken = db.withLock('lock', async ({ isOwner }) => {
    await db.kv.delete(isOwner().key);
    return block();
  });
  await expect(broken).rejects.toMatchObject({ name: 'LeaseLostError', kind: 'expired' });
});
