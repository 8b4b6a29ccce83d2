/** The reference history of a store, against which every response is checked. */
import type { Key } from '@quorate/base';

/** A key's value, and the revision that wrote it. */
export interface StoredValue {
  readonly value: string;
  readonly modRevision: number;
}

export interface ReferenceHistory {
  readonly lastRevision: number;
  /** A time by which `revision` definitely existed, or undefined if it may never have existed. */
  appliedMs(revision: number): number | undefined;
  /** Returns the revision that wrote this value, if known. Values are unique. */
  revisionOf(value: string): number | undefined;
  changesAt(revision: number): readonly { readonly type: 'put' | 'delete'; readonly key: Key }[];
  /** Returns the key's state at `revision`, or undefined if it did not exist. */
  at(key: Key, revision: number): StoredValue | undefined;
  /** Returns the keys with `prefix` at `revision` and their values, in byte order. */
  under(prefix: Key, revision: number): [Key, string][];
  /**
   * Returns false if an unobserved write may have changed the key since the state from {@link at}.
   */
  isSure(key: Key, revision: number): boolean;
}
