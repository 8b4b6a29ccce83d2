/** The entries of a cache. */

/** The JSON value of an entry's key. */
export interface Entry<Value> {
  readonly value: Value;
  /** Unix time in milliseconds. The key's lease may expire much later. */
  readonly expires: number;
}

/** An entry that was read or loaded. */
export interface Found<Value> {
  readonly entry: Entry<Value>;
  /** The revision that wrote it, `offlineRevision` or `unstoredRevision`. */
  readonly revision: number;
  /** Length of its JSON text. */
  readonly length: number;
}

/** Marks a value that was loaded during an outage. It is kept in memory until the outage ends. */
export const offlineRevision = 0;
/**
 * Marks a value that the cluster did not store. No event would invalidate it, so it is not kept.
 */
export const unstoredRevision = -1;
