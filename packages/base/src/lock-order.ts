/** The order of the keys under the name of a lock, for the client and the dashboard. */

interface QueuedKey {
  /** A Buffer, or a string with one character per byte. */
  readonly key: { includes(text: string, from: number): boolean };
  readonly createRevision: number;
}

/**
 * Returns the comparator that puts the holder first: the oldest key under the prefix. The key of a
 * nested lock is ahead of this lock's key with the same revision.
 */
export function lockOrder(prefixLength: number): (a: QueuedKey, b: QueuedKey) => number {
  const isNested = ({ key }: QueuedKey): number => Number(key.includes('/', prefixLength));
  return (a, b) => a.createRevision - b.createRevision || isNested(b) - isNested(a);
}
