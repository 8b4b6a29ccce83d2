/**
 * Predicts which reads of single keys a log entry could affect, before it is applied. The
 * prediction errs on the safe side: both branches of a transaction count, and a kind of request
 * that is not listed here affects every read.
 */
import type { Key, MemberId } from '@quorate/base';
import {
  DecodeError,
  type DeleteRangeRequest,
  type Entry,
  EntryType,
  InternalRaftRequest,
  type TxnRequest,
} from '@quorate/proto';
import { keyOf } from './keys.ts';

/** Receives the possible effects of an entry. */
export interface EntryEffects {
  changesKey(key: Buffer): void;
  /** The range is [from, to), and has no upper bound if `to` is undefined. */
  deletesRange(from: Key, to: Key | undefined): void;
  revokesLease(id: bigint): void;
  /** The entry may change permissions, alarms or members. */
  affectsAll(): void;
}

/** Requests that change neither the current value of a key nor who may read it. */
const neutralKinds = [
  'leaseGrant',
  'leaseCheckpoint',
  'compaction',
  'sessionOpen',
  'sessionExpiry',
  // A call with a token that is not known yet waits for it.
  'authenticate',
] as const satisfies readonly (keyof InternalRaftRequest)[];

/** Reports the possible effects of `entry`. */
export function effectsOf(entry: Entry, effects: EntryEffects): void {
  const request = requestOf(entry);
  if (request === undefined) effects.affectsAll();
  else if (request.put !== undefined) effects.changesKey(request.put.key);
  else if (request.txn !== undefined) txnEffects(request.txn, effects);
  else if (request.deleteRange !== undefined) deleteEffects(request.deleteRange, effects);
  else if (request.leaseRevoke !== undefined) effects.revokesLease(request.leaseRevoke.id);
  else if (entry.data.length > 0 && neutralKinds.every((kind) => request[kind] === undefined)) effects.affectsAll();
}

/** Returns the member for which `entry` sets the `localReads` attribute, if any. */
export function localReaderOf(entry: Entry): MemberId | undefined {
  const attributes = requestOf(entry)?.memberAttributesSet;
  return attributes?.localReads === true ? attributes.memberId : undefined;
}

/** Returns undefined for a configuration change, and for a corrupt entry, which apply reports. */
function requestOf({ type, data }: Entry): InternalRaftRequest | undefined {
  if (type !== EntryType.ENTRY_NORMAL) return undefined;
  try {
    return InternalRaftRequest.decode(data);
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

function txnEffects({ success, failure }: TxnRequest, effects: EntryEffects): void {
  for (const { requestPut, requestDeleteRange, requestTxn } of [...success, ...failure]) {
    if (requestPut !== undefined) effects.changesKey(requestPut.key);
    if (requestDeleteRange !== undefined) deleteEffects(requestDeleteRange, effects);
    if (requestTxn !== undefined) txnEffects(requestTxn, effects);
  }
}

function deleteEffects({ key, rangeEnd }: DeleteRangeRequest, effects: EntryEffects): void {
  const end = keyOf(rangeEnd);
  if (end === '') effects.changesKey(key);
  else effects.deletesRange(keyOf(key), end === '\0' ? undefined : end);
}
