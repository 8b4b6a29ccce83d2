/** Summarizes the configuration changes in a log, for the decisions that precede the start of Raft. */
import type { MemberId } from '@quorate/base';
import { ConfChange, ConfChangeType, ConfState, type Entry, EntryType } from '@quorate/proto';

/** Counts every change, including those that apply will reject. */
export interface LoggedMembership {
  /** The voters and learners after the last entry. */
  readonly members: ReadonlySet<MemberId>;
  /** The members that are voters at any point, even if they are removed later. */
  readonly everVoters: ReadonlySet<MemberId>;
  /** In log order. */
  readonly removals: readonly { readonly id: MemberId; readonly entry: Entry }[];
}

/** `before` is the configuration that precedes the first entry. */
export function loggedMembership(entries: readonly Entry[], before: ConfState = ConfState.create()): LoggedMembership {
  const members = new Set([...before.voters, ...before.learners]);
  const everVoters = new Set(before.voters);
  const removals: { id: MemberId; entry: Entry }[] = [];
  for (const entry of entries) {
    if (entry.type !== EntryType.ENTRY_CONF_CHANGE) continue;
    const { type, nodeId: id } = ConfChange.decode(entry.data);
    if (type === ConfChangeType.CONF_CHANGE_ADD_NODE) everVoters.add(id);
    if (type === ConfChangeType.CONF_CHANGE_REMOVE_NODE) {
      members.delete(id);
      removals.push({ id, entry });
    } else if (type !== ConfChangeType.CONF_CHANGE_UPDATE_NODE) members.add(id);
  }
  return { members, everVoters, removals };
}
