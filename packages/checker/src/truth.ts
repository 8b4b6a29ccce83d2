/** The interface to the true history of a store, which every answer is compared with. */
import type { Key } from '@quorate/base';

/** A key's value, and the revision that wrote it. */
export interface Held {
  readonly value: string;
  readonly modRevision: number;
}

export interface Truth {
  readonly lastRevision: number;
  /** By when `revision` existed for sure; undefined when it is not known to have existed. */
  appliedMs(revision: number): number | undefined;
  /** Revision that wrote this value (values are unique); undefined when none is known. */
  revisionOf(value: string): number | undefined;
  changesAt(revision: number): readonly { readonly type: 'put' | 'delete'; readonly key: Key }[];
  /** The key's state at `revision`; undefined when it did not exist. */
  at(key: Key, revision: number): Held | undefined;
  /** The keys that begin with `prefix` at `revision`, in byte order, with their values. */
  under(prefix: Key, revision: number): [Key, string][];
  /** False where a write of which nobody knows may have changed the key since {@link at}. */
  isSure(key: Key, revision: number): boolean;
}
