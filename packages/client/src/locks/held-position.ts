/** The read by which the holder of a lock or an election confirms that it is still at the front of its queue. */
import type { Limits } from '../common/time-limits.ts';
import type { TxnBatcher } from '../space/txn-batcher.ts';
import type { QueuePosition } from './lock-queue.ts';

export interface HeldPosition {
  /**
   * `preceded` means that the queue has an older key. Only a restore or forced recovery can bring one
   * back, and its client may then acquire the lock again.
   */
  readonly state: 'first' | 'missing' | 'preceded';
  /** The store's revision at the read. */
  readonly revision: number;
}

export async function readHeldPosition(
  batcher: TxnBatcher,
  { key, revision }: QueuePosition,
  limits: Limits,
): Promise<HeldPosition> {
  const prefix = key.subarray(0, key.lastIndexOf('/') + 1);
  // The key of a nested lock can share the revision.
  const front = { prefix: true, sortBy: 'CREATE', order: 'ASCEND', limit: 2, maxCreateRevision: revision } as const;
  const { kvs, header } = await batcher.get(prefix, limits, front);
  if (kvs.some((kv) => kv.createRevision < revision)) return { state: 'preceded', revision: header!.revision };
  return { state: kvs.some((kv) => kv.key.equals(key)) ? 'first' : 'missing', revision: header!.revision };
}
