/**
 * Detects redundant replication by comparing the entry bytes sent to a member with those that it
 * was missing. Resending an entry is justified once after each disruption: a lost, duplicated or
 * reordered message between the two members, a crash, a new leader or term, a reported gap, or a snapshot.
 */
import { formatId, type MemberId } from '@quorate/base';
import { type Message, MessageType } from '@quorate/proto';
import { entriesSizeBytes } from '@quorate/raft';
import { getOrInsert } from './maps.ts';

/** Bytes of entries sent to a member. */
export interface SentBytes {
  /** Bytes sent for the first time. */
  readonly lacked: number;
  /** Bytes resent for the first time since a disruption. */
  readonly justified: number;
  /** Bytes resent without a disruption. */
  readonly repeated: number;
}

/** The most recent transmission of an entry. */
interface Sending {
  readonly entryTerm: number;
  readonly leader: MemberId;
  readonly term: number;
  /** The receiver's disruption count at that time. */
  readonly disturbances: number;
}

interface Receiver {
  /** Transmissions by entry index. */
  readonly sendings: Map<number, Sending>;
  readonly bytes: { lacked: number; justified: number; repeated: number };
  disturbances: number;
  /** Whether its last response that reached a leader was a rejection. */
  isRejecting: boolean;
  /** Its last acceptance that reached a leader. */
  accepted?: Pick<Message, 'term' | 'index'>;
}

export class SentEntries {
  readonly #receivers = new Map<MemberId, Receiver>();

  sent({ type, from, to, term, entries }: Message): void {
    if (type === MessageType.MSG_SNAP) this.disturbed(to);
    if (type !== MessageType.MSG_APP) return;
    const { sendings, bytes, disturbances } = this.#receiver(to);
    for (const entry of entries) {
      const before = sendings.get(entry.index);
      sendings.set(entry.index, { entryTerm: entry.term, leader: from, term, disturbances });
      const isSame = before?.leader === from && before.term === term && before.disturbances === disturbances;
      const reason = before?.entryTerm !== entry.term ? 'lacked' : isSame ? 'repeated' : 'justified';
      bytes[reason] += entriesSizeBytes([entry]);
    }
  }

  /**
   * Records an incoming message. The first rejection after an acceptance reports a gap. It may be
   * outdated, but the leader cannot tell. A member whose disk was rolled back rejects entries that
   * it has accepted. The leader never goes back that far, so it resends after each such rejection.
   */
  delivered({ type, from, term, index, reject }: Message): void {
    if (type !== MessageType.MSG_APP_RESP) return;
    const receiver = this.#receiver(from);
    const isRolledBack = receiver.accepted?.term === term && index <= receiver.accepted.index;
    if (!reject) receiver.accepted = { term, index };
    else if (!receiver.isRejecting || isRolledBack) receiver.disturbances++;
    receiver.isRejecting = reject;
  }

  /** Records a disruption of these members or of the link between them. */
  disturbed(...members: readonly MemberId[]): void {
    for (const id of members) this.#receiver(id).disturbances++;
  }

  /** Byte counts by receiver. */
  get bytes(): ReadonlyMap<MemberId, SentBytes> {
    return new Map([...this.#receivers].map(([id, { bytes }]) => [id, bytes]));
  }

  #receiver(id: MemberId): Receiver {
    const bytes = { lacked: 0, justified: 0, repeated: 0 };
    return getOrInsert(this.#receivers, id, () => ({
      sendings: new Map(),
      bytes,
      disturbances: 0,
      isRejecting: false,
    }));
  }
}

/** Reports members that were sent more than twice what they were missing, without justification. */
export function checkSentBytes(sent: ReadonlyMap<MemberId, SentBytes>): string[] {
  return [...sent]
    .filter(([, { lacked, repeated }]) => repeated > lacked)
    .map(([id, bytes]) => `${formatId(id)} was sent too many duplicate entries, bytes: ${JSON.stringify(bytes)}`);
}
