/**
 * Summarizes the membership changes that a member has in its log but has not applied. Until it has applied
 * them, its member list describes a past state (docs/internals/recovery.md).
 */
import { membershipChangeOf } from '@quorate/apply';
import type { MemberId } from '@quorate/base';
import { type Entry, EntryType } from '@quorate/proto';
import type { RawNode } from '@quorate/raft';

export interface UnappliedChanges {
  /** The index of the last change, or 0 if there is none. */
  readonly lastIndex: number;
  readonly addedIds: readonly MemberId[];
  readonly removedIds: readonly MemberId[];
}

/** Returns the changes in (`appliedIndex`, `commitIndex`]. */
export function unappliedChangesOf(
  entries: readonly Entry[],
  appliedIndex: number,
  commitIndex: number,
): UnappliedChanges {
  const unapplied = entries.filter(
    ({ type, index }) => type === EntryType.ENTRY_CONF_CHANGE && index > appliedIndex && index <= commitIndex,
  );
  const changes = unapplied.flatMap((entry) => membershipChangeOf(entry) ?? []);
  return {
    lastIndex: unapplied.at(-1)?.index ?? 0,
    addedIds: changes.flatMap((change) => (change.kind === 'add' ? [change.member.id] : [])),
    removedIds: changes.flatMap((change) => (change.kind === 'remove' ? [change.id] : [])),
  };
}

/** Returns the members that the entries after `appliedIndex` remove, including uncommitted entries. */
export function pendingRemovalsOf(node: RawNode, appliedIndex: number): readonly MemberId[] {
  const { logStart, lastIndex } = node;
  const entries = node.entries(Math.max(appliedIndex, logStart.index) + 1, lastIndex + 1);
  return unappliedChangesOf(entries, appliedIndex, lastIndex).removedIds;
}
