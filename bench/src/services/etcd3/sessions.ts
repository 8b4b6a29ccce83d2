/** A session store that attaches a new lease to each write. */
import { etcd } from './connect.ts';

const ttlSeconds = 24 * 3_600;

export async function get(id: string): Promise<unknown> {
  return etcd.get(`session/${id}`).json();
}

export async function set(id: string, session: unknown): Promise<void> {
  const lease = etcd.lease(ttlSeconds, { autoKeepAlive: false });
  await lease.put(`session/${id}`).value(JSON.stringify(session));
}
