/** The reads by which the holder of a lock or an election confirms that it is still at the front of its queue. */
import type { Limits } from '../common/time-limits.ts';
import type { TxnBatcher } from '../space/txn-batcher.ts';
import { oldest, type QueuePosition } from './contender.ts';

export interface HeldPosition {
  /**
   * `preceded` means that the queue has an older key. Only a restore or forced recovery can bring one
   * back, and its client may then acquire the lock again.
   */
  readonly state: 'first' | 'missing' | 'preceded';
  /** The store's revision when the holder's key was read. */
  readonly revision: number;
}

export async function readHeldPosition(
  batcher: TxnBatcher,
  { key, revision }: QueuePosition,
  limits: Limits,
): Promise<HeldPosition> {
  const prefix = key.subarray(0, key.lastIndexOf('/') + 1);
  // The oldest key need not be the holder's, because the keys of nested locks can share its revision.
  const [own, front] = await Promise.all([batcher.get(key, limits), batcher.get(prefix, limits, oldest)]);
  const readRevision = own.header!.revision;
  if (front.kvs.some((kv) => kv.createRevision < revision)) return { state: 'preceded', revision: readRevision };
  return { state: own.kvs[0]?.createRevision === revision ? 'first' : 'missing', revision: readRevision };
}
