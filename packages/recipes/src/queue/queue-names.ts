/** Finds the queues of a store. A queue is not registered anywhere: it exists while it has a key. */
import type { CallOptions, ValueSpace } from '@quorate/client';
import { endOfPrefix } from '@quorate/client/internal';
import { QueueKeys, queuesPrefix } from './keys.ts';

/** Returns whether the queue has a job or a worker, or is paused. */
export async function hasQueue(db: ValueSpace, name: string, call: CallOptions): Promise<boolean> {
  const { kvs } = await db.kv.get(new QueueKeys(name).prefix, { prefix: true, limit: 1, keysOnly: true }, call);
  return kvs.length > 0;
}

/** Yields the names of all queues, with one read for each. */
export async function* queueNames(db: ValueSpace, call: CallOptions): AsyncGenerator<string, void, undefined> {
  const options = { end: endOfPrefix(queuesPrefix), limit: 1, keysOnly: true };
  for (let from: Uint8Array = Buffer.from(queuesPrefix); ; ) {
    const key = (await db.kv.get(from, options, call)).kvs[0]?.key;
    if (key === undefined) return;
    const slash = key.indexOf('/', queuesPrefix.length);
    if (slash > queuesPrefix.length) yield key.toString('utf8', queuesPrefix.length, slash);
    from = slash < 0 ? Buffer.concat([key, Buffer.of(0)]) : endOfPrefix(key.subarray(0, slash + 1));
  }
}
