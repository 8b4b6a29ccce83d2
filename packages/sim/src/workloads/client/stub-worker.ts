/**
 * A worker that is only its keys: a registration and one claim. Revoking its lease looks like a
 * crash to the real workers, but needs no process and no wait for a TTL, so it can be timed freely.
 */
import { compare, type Namespace, op } from '@quorate/client';
import { queuePrefix } from './queue-index.ts';

export interface StubJob {
  /** The job's ID and data, and the name of its worker. */
  readonly name: string;
  readonly attempts: number;
  readonly backoffMs: number;
}

/** Adds a job that a new worker has claimed, unless the queue is paused. Returns the worker's lease. */
export async function startStubWorker(space: Namespace, { name, attempts, backoffMs }: StubJob): Promise<bigint> {
  const { id: lease } = await space.lease.grant(2);
  const record = JSON.stringify({ data: name, priority: 0, attempts, backoffMs, failed: 0, place: '' });
  await space.kv.txn({
    compare: [compare.version(`${queuePrefix}paused`, '=', 0)],
    success: [
      op.put(`${queuePrefix}worker/${name}`, '', { lease }),
      op.put(`${queuePrefix}job/${name}`, record),
      op.put(`${queuePrefix}active/${name}/${name}`, ''),
    ],
  });
  return lease;
}

/** Registers workers that outrank all others and do nothing, like a stalled coordinator and busy peers. */
export async function startStalledWorkers(space: Namespace, count: number, term: number): Promise<bigint> {
  const { id: lease } = await space.lease.grant(10);
  const registration = JSON.stringify({ slots: 1, term, sinceMs: 0, lease: `${lease}` });
  const keys = Array.from({ length: count }, (_, i) => `${queuePrefix}worker/stalled-${i}`);
  await Promise.all(keys.map((key) => space.kv.put(key, registration, { lease })));
  return lease;
}
