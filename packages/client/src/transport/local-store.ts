/** The interface through which a handle reads a store without a request. See docs/internals/local-store.md. */
import type { Key } from '@quorate/base';
import type { ResponseHeader } from '@quorate/proto';
import { type Bytes, copyToBuffer } from '../common/bytes.ts';

/** A stored key and value. Either may already be text, if its bytes are valid UTF-8. */
export interface Pair {
  readonly key: Buffer | string;
  readonly value: Buffer | string;
  readonly modRevision: number;
}

/** A `record` is a whole KeyValue. A reader that decodes UTF-8 asks for `text`, and gets a {@link Pair}. */
export type PairForm = 'record' | 'text';

/** What our own readers tell a local store, besides the options of a get. */
export interface ReadHints {
  readonly form?: PairForm | undefined;
  /** The caller uses the revision only to read the same range, so writes of other keys need not be applied first. */
  readonly isSelfContained?: boolean;
}

/** A range response, or the first result of each operation of a transaction. */
export interface PairPage<Item = Pair> {
  readonly header: ResponseHeader;
  readonly kvs: Item[];
  readonly more: boolean;
  readonly count: number;
}

/** A key within its namespace. A string has only ASCII characters, so it is both the text and the bytes. */
export type ReadKey = Buffer | string;

/** A linearizable read that stands for one request. A `revision` of 0 or less is the current one. */
export type LocalRead = { readonly form: PairForm } & (
  | { readonly kind: 'key'; readonly key: ReadKey }
  /** A transaction of gets. Its `kvs` has one element for each key, which is undefined if the key does not exist. */
  | { readonly kind: 'keys'; readonly keys: readonly ReadKey[]; readonly revision: number }
  | {
      readonly kind: 'range';
      readonly key: ReadKey;
      /** Exclusive. `\0` is the end of the namespace. */
      readonly end: ReadKey;
      readonly revision: number;
      readonly limit: number;
      readonly descending: boolean;
      readonly keysOnly: boolean;
      readonly countOnly: boolean;
      readonly isSelfContained: boolean;
    }
);

export interface LocalStore {
  /**
   * Reads during the call, and returns undefined if the caller must send the request instead. Only the delivery
   * may wait. Keys are relative to `prefix`, and the result's buffers belong to the caller. With `isValuesOnly`,
   * the caller ignores the revision in the header.
   */
  read(read: LocalRead, prefix: Key, isValuesOnly: boolean): Promise<PairPage<Pair | undefined>> | undefined;
}

const beyondAscii = /[^\0-\x7f]/;

/** Copies a key that is not ASCII text. Throws TypeError unless it is a string or bytes. */
export function toReadKey(key: Bytes): ReadKey {
  return typeof key === 'string' && !beyondAscii.test(key) ? key : copyToBuffer(key);
}

/** Returns the key as the store has it. */
export function storedKeyOf(prefix: Key, key: ReadKey): Key {
  return prefix + (typeof key === 'string' ? key : key.toString('latin1'));
}
