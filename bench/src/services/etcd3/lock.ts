/** A lock built on a key with an auto-renewed lease. etcd3's own `lock()` does not wait. */
import { setTimeout as sleep } from 'node:timers/promises';
import { etcd } from './connect.ts';

export async function withLock(name: string, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
  const key = `lock/${name}`;
  const lost = new AbortController();
  const lease = etcd.lease(10);
  lease.on('lost', (error) => lost.abort(error));
  try {
    const id = await lease.grant();
    const take = () => etcd.if(key, 'Create', '==', 0).then(etcd.put(key).value('').lease(id)).commit();
    while (!(await take()).succeeded) await sleep(100);
    await work(lost.signal);
  } finally {
    await lease.revoke();
  }
}
