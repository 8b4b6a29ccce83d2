/**
 * The protocol events for which a fault can wait. No fault type is tied to an event: a plan pairs
 * them at random.
 */
import {
  ConfChange,
  ConfChangeType,
  type Entry,
  EntryType,
  InternalRaftRequest,
  type Message,
  MessageType,
} from '@quorate/proto';

/** The sending of a Raft message of one type or a log entry of one kind, or a step of a recovery. */
export type Trigger =
  | 'recovery'
  | keyof typeof MessageType
  | keyof typeof ConfChangeType
  | keyof InternalRaftRequest
  | 'ENTRY_CONF_CHANGE_V2';

/** Messages that mark a critical step of the protocol. Duplicates are drawn more often. */
export const messageTriggers: readonly Trigger[] = [
  'MSG_VOTE',
  'MSG_VOTE_RESP',
  'MSG_VOTE_RESP',
  'MSG_PRE_VOTE_RESP',
  'MSG_APP',
  'MSG_APP_RESP',
  'MSG_APP_RESP',
  'MSG_PROP',
  'MSG_READ_INDEX',
  'MSG_TIMEOUT_NOW',
  'MSG_SNAP',
  'MSG_SNAP',
];

/** The fields of a log entry that are so frequent that faults at random times hit them. */
const frequentFields: readonly Trigger[] = ['header', 'requestId', 'range', 'put', 'deleteRange', 'txn'];
const rareFields = InternalRaftRequest.fields
  .map(({ property }) => property as keyof InternalRaftRequest)
  .filter((field) => !frequentFields.includes(field));

/** Snapshots and all other kinds of log entries, which faults at random times rarely hit. */
export const rareTriggers: readonly Trigger[] = [
  'MSG_SNAP',
  'ENTRY_CONF_CHANGE_V2',
  ...(Object.keys(ConfChangeType) as Trigger[]),
  ...rareFields,
];

const messageNames = namesByValue(MessageType);
const confChangeNames = namesByValue(ConfChangeType);

/** Tells which triggers each sent message fires. An entry fires when a leader first sends it. */
export class TriggerDetector {
  /** The newest entry that has been sent. */
  #last = { term: 0, index: 0 };

  triggersOf({ type, entries }: Message): Trigger[] {
    const triggers = [messageNames.get(type)!];
    if (type !== MessageType.MSG_APP) return triggers;
    for (const entry of entries) {
      const { term, index } = entry;
      if (term < this.#last.term || (term === this.#last.term && index <= this.#last.index)) continue;
      this.#last = { term, index };
      triggers.push(...kindsOf(entry));
    }
    return triggers;
  }
}

function kindsOf({ type, data }: Entry): Trigger[] {
  if (type === EntryType.ENTRY_CONF_CHANGE_V2) return ['ENTRY_CONF_CHANGE_V2'];
  if (type === EntryType.ENTRY_CONF_CHANGE) return [confChangeNames.get(ConfChange.decode(data).type)!];
  const request = InternalRaftRequest.decode(data);
  return rareFields.filter((field) => request[field] !== undefined);
}

function namesByValue(values: Partial<Record<Trigger, number>>): Map<number, Trigger> {
  return new Map(Object.entries(values).map(([name, value]) => [value, name as Trigger]));
}
