/** A session store built on keys with a TTL. */
import { db } from './connect.ts';

const ttl = 24 * 3_600;

export async function get(id: string): Promise<unknown> {
  return db.json.get(`session/${id}`);
}

export async function set(id: string, session: unknown): Promise<void> {
  await db.json.put(`session/${id}`, session, { ttl });
}
