/** A lock built on an expiring key. Lua scripts check the owner before renewing or releasing it. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { redis } from './connect.ts';

const ttlMs = 10_000;
const renew = `return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('pexpire', KEYS[1], ARGV[2])`;
const release = `return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1])`;

export async function withLock(name: string, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
  const key = `lock:${name}`;
  const owner = randomUUID();
  while ((await redis.set(key, owner, 'PX', ttlMs, 'NX')) === null) await sleep(100);
  const lost = new AbortController();
  const renewal = setInterval(async () => {
    const isRenewed = await redis.eval(renew, 1, key, owner, ttlMs).catch(() => null);
    if (isRenewed === null) lost.abort();
  }, ttlMs / 3);
  try {
    await work(lost.signal);
  } finally {
    clearInterval(renewal);
    await redis.eval(release, 1, key, owner);
  }
}
