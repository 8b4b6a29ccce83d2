/** Translates Raft configuration change entries into membership changes. */
import { CorruptionError, type MemberId, noMember, UnsupportedError } from '@quorate/base';
import {
  ConfChange,
  ConfChangeType,
  ConfChangeV2,
  decodeWhole,
  type Entry,
  EntryType,
  MemberRecord,
} from '@quorate/proto';

/** A single change to the member list. */
export type MembershipChange =
  /** `learnersMax` is the maximum number of learners after the change, or 0 for no limit. */
  | { readonly kind: 'add'; readonly member: MemberRecord; readonly learnersMax: number }
  | { readonly kind: 'promote'; readonly id: MemberId }
  | { readonly kind: 'update'; readonly id: MemberId; readonly peerUrls: readonly string[] }
  | { readonly kind: 'remove'; readonly id: MemberId };

/** The member whose caller waits for a change, and the id of that request. */
export interface ChangeOrigin {
  readonly proposer: MemberId;
  readonly requestId: number;
}

/**
 * Returns the origin of the change in `entry`, or undefined if no caller waits for it. Throws
 * CorruptionError like {@link membershipChangeOf}.
 */
export function changeOriginOf(entry: Entry): ChangeOrigin | undefined {
  if (entry.type !== EntryType.ENTRY_CONF_CHANGE) return undefined;
  const { id, nodeId, context } = ConfChange.decode(entry.data);
  const { proposer } = recordOf(entry, nodeId, context);
  return proposer === noMember ? undefined : { proposer, requestId: id };
}

/**
 * Decodes the membership change in `entry`. Returns undefined for leaving a joint configuration,
 * which only affects Raft. Throws UnsupportedError or UnknownFieldError for changes that this
 * version never proposes, such as several in one entry, and CorruptionError for an inconsistent
 * entry.
 */
export function membershipChangeOf(entry: Entry): MembershipChange | undefined {
  if (entry.type === EntryType.ENTRY_CONF_CHANGE) {
    const { type, nodeId, context } = decodeWhole(ConfChange, entry.data);
    return changeOf(type, nodeId, recordOf(entry, nodeId, context));
  }
  if (entry.type !== EntryType.ENTRY_CONF_CHANGE_V2) {
    throw new UnsupportedError(`a log entry of the unknown type ${entry.type}`, { index: entry.index });
  }
  const { changes, context } = decodeWhole(ConfChangeV2, entry.data);
  const [change, ...more] = changes;
  if (change === undefined) return undefined;
  if (more.length > 0) throw new UnsupportedError('several configuration changes in one log entry');
  return changeOf(change.type, change.nodeId, recordOf(entry, change.nodeId, context));
}

/** Decodes the member record in a change's context. Without a context, only the id is known. */
function recordOf(entry: Entry, id: MemberId, context: Buffer): MemberRecord {
  if (context.length === 0) return MemberRecord.create({ id });
  const record = decodeWhole(MemberRecord, context);
  if (record.id !== id) {
    throw new CorruptionError('wal', 'configuration change describes another member', {
      index: entry.index,
      changes: id,
      describes: record.id,
    });
  }
  return record;
}

function changeOf(type: number, id: MemberId, record: MemberRecord): MembershipChange {
  switch (type) {
    case ConfChangeType.CONF_CHANGE_ADD_NODE:
      if (record.isPromote) return { kind: 'promote', id };
      return { kind: 'add', member: newMember(record, false), learnersMax: 0 };
    case ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE:
      return { kind: 'add', member: newMember(record, true), learnersMax: record.learnersMax };
    case ConfChangeType.CONF_CHANGE_REMOVE_NODE:
      return { kind: 'remove', id };
    case ConfChangeType.CONF_CHANGE_UPDATE_NODE:
      return { kind: 'update', id, peerUrls: record.peerUrls };
    default:
      throw new UnsupportedError(`a configuration change of the unknown kind ${type}`);
  }
}

/**
 * Builds the record to store for a new member, omitting fields that only the change needs and those
 * that the member publishes itself.
 */
function newMember({ id, name, peerUrls, clientUrls }: MemberRecord, isLearner: boolean): MemberRecord {
  return MemberRecord.create({ id, name, peerUrls, clientUrls, isLearner });
}
