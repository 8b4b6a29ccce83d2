/**
 * Tells when a forced recovery or a restore takes effect. Until then it is pending, and must not
 * override the cluster that it replaces (docs/internals/recovery.md).
 */
import { membershipChangeOf } from '@quorate/apply';
import { type Entry, EntryType, InternalRaftRequest } from '@quorate/proto';

/** Whether `entry` writes keys or adds a member. The expiry of a lease does not count. */
export function endsPendingRecovery(entry: Entry): boolean {
  if (entry.type !== EntryType.ENTRY_NORMAL) return membershipChangeOf(entry)?.kind === 'add';
  const { put, deleteRange, txn } = InternalRaftRequest.decode(entry.data);
  return (put ?? deleteRange ?? txn) !== undefined;
}
