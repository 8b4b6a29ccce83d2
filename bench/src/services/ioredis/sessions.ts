/** A session store built on keys with a TTL. */
import { redis } from './connect.ts';

const ttlSeconds = 24 * 3_600;

export async function get(id: string): Promise<unknown> {
  return JSON.parse((await redis.get(`session:${id}`)) ?? 'null');
}

export async function set(id: string, session: unknown): Promise<void> {
  await redis.set(`session:${id}`, JSON.stringify(session), 'EX', ttlSeconds);
}
