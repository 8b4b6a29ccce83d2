/** One version of a key, as read from a full backup or from recorded changes. */
import type { Key } from '@quorate/base';
import { encodeKeyValue, type KeyValue } from '@quorate/proto';
import { type Change, isDelete } from './change-format.ts';

export interface Version {
  readonly key: Key;
  /** Revision of the transaction. */
  readonly main: number;
  /** Position among the changes of the transaction. */
  readonly sub: number;
  readonly isDelete: boolean;
  /** An encoded KeyValue. Unused for a delete. */
  readonly record: Buffer;
}

/** Converts the changes of complete revisions, given in the order in which they were made. */
export function versionsOf(changes: readonly Change[]): Version[] {
  let sub = 0;
  return changes.map((change, i) => {
    const { kv } = change;
    sub = i > 0 && changes[i - 1]!.kv.modRevision === kv.modRevision ? sub + 1 : 0;
    const { key, record } = recordOf(kv);
    return { key, main: kv.modRevision, sub, isDelete: isDelete(change), record };
  });
}

/** Encodes a key as the store does. */
export function recordOf(kv: KeyValue): Pick<Version, 'key' | 'record'> {
  const key = kv.key.toString('latin1');
  return { key, record: encodeKeyValue({ ...kv, key }) };
}
