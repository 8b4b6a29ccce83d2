/** The lock of etcd3, which has a lease of its own. It does not report when it is lost. */
import { etcd } from './connect.ts';

export async function withLock(name: string, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
  await etcd.lock(`lock/${name}`).do(() => work(new AbortController().signal));
}
