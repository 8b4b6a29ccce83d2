/**
 * Checks Raft's safety rules on the messages that members send, and that a restarted member has
 * kept what it promised. This reports a violation when it happens, whereas losing data through it
 * usually takes several more faults.
 */
import { formatId, type MemberId } from '@quorate/base';
import { EntryType, type Message, MessageType } from '@quorate/proto';
import type { RaftStatus } from '@quorate/raft';
import type { PeerIdentity } from '@quorate/server';
import { getOrInsert } from './maps.ts';

/** What a data directory has told its peers is durable. */
class Promises {
  /** Its latest vote for another member. */
  vote: { readonly term: number; readonly candidate: MemberId } = { term: 0, candidate: 0n };
  /** Its highest acknowledgment in the latest term in which it sent one. */
  ack = { term: 0, index: 0 };
}

/** What is known about the leader of a term. */
interface Leadership {
  readonly leader: MemberId;
  /** Index of its first entry. */
  readonly firstIndex: number;
  commit: number;
  /** Highest acknowledged index by follower. */
  readonly acks: Map<MemberId, number>;
  /** Index of the last membership change that it appended. */
  changeIndex: number;
}

class Term {
  leadership: Leadership | undefined;
  /** The last entry of each candidate. */
  readonly candidates = new Map<MemberId, { readonly term: number; readonly index: number }>();
  /** Candidates by voter. */
  readonly votes = new Map<MemberId, MemberId>();
  /**
   * Members that may campaign in this term, because they got a pre-vote or a leadership transfer.
   */
  readonly admitted = new Set<MemberId>();
  /** By heartbeat context, the number of reads that had arrived when the leader first sent it. */
  readonly rounds = new Map<string, number>();
  /** By follower, the highest of these numbers for which the leader has received a response. */
  readonly confirmations = new Map<MemberId, number>();
}

export interface RaftCheckerOptions {
  readonly initialVoters: readonly MemberId[];
  readonly preVote: boolean;
  readonly nameOf: (id: MemberId) => string;
  readonly onLeader: (leader: MemberId, term: number) => void;
}

/** Checks one cluster. Its methods return the violation, if any. */
export class RaftChecker {
  /** The highest term that any member has reached, or was given leave to campaign for. */
  highestTerm = 0;
  readonly #options: RaftCheckerOptions;
  readonly #terms = new Map<number, Term>();
  /** Promises by member and incarnation, because a restored spare can get a second member ID. */
  readonly #promises = new Map<string, Promises>();
  /** The incarnation whose votes and acknowledgments were accepted under each ID. */
  readonly #incarnations = new Map<MemberId, bigint>();
  /** Forwarded reads by context, numbered from 0 in order of arrival. */
  readonly #reads = new Map<string, number>();
  /** By context, the term of the requester's latest vote when it forwarded the read. */
  readonly #readTerms = new Map<string, number>();
  /** The quorum size, until the membership changes. */
  #quorum: number | undefined;

  constructor(options: RaftCheckerOptions) {
    this.#options = options;
    this.#quorum = Math.floor(options.initialVoters.length / 2) + 1;
  }

  sent(sender: PeerIdentity, message: Message): string | undefined {
    const { type, term, reject } = message;
    if (type === MessageType.MSG_TIMEOUT_NOW) this.highestTerm = Math.max(this.highestTerm, term + 1);
    else if (type !== MessageType.MSG_PRE_VOTE) this.highestTerm = Math.max(this.highestTerm, term);
    if (!this.#options.initialVoters.includes(message.to)) this.#quorum = undefined;
    switch (type) {
      case MessageType.MSG_APP:
        return this.#led(sender, message);
      case MessageType.MSG_HEARTBEAT:
        getOrInsert(this.#term(term).rounds, message.context.toString('latin1'), () => this.#reads.size);
        return this.#led(sender, message);
      case MessageType.MSG_APP_RESP:
        // A response without an index only tells a deposed leader the term.
        if (!reject && message.index > 0) this.#acknowledged(sender, term, message.index);
        return undefined;
      case MessageType.MSG_READ_INDEX:
        if (message.from === sender.memberId)
          this.#readTerms.set(message.context.toString('latin1'), this.#promisesOf(sender).vote.term);
        return undefined;
      case MessageType.MSG_READ_INDEX_RESP:
        return this.#confirmedRead(message);
      case MessageType.MSG_PRE_VOTE:
        return this.#preCampaigned(message);
      case MessageType.MSG_PRE_VOTE_RESP:
        if (!reject) this.#term(term).admitted.add(message.to);
        return undefined;
      case MessageType.MSG_TIMEOUT_NOW:
        this.#term(term + 1).admitted.add(message.to);
        return undefined;
      case MessageType.MSG_VOTE:
        return this.#campaigned(message);
      case MessageType.MSG_VOTE_RESP:
        return reject ? undefined : this.#voted(sender, message);
      default:
        return undefined;
    }
  }

  /**
   * Records reads and their confirmations, and checks that only one data directory ever votes or
   * acknowledges under a member ID.
   */
  delivered({ memberId, incarnation }: PeerIdentity, { type, term, context }: Message): string | undefined {
    if (type === MessageType.MSG_HEARTBEAT_RESP) {
      const { rounds, confirmations } = this.#term(term);
      const arrived = rounds.get(context.toString('latin1')) ?? 0;
      confirmations.set(memberId, Math.max(arrived, confirmations.get(memberId) ?? 0));
    }
    if (type === MessageType.MSG_READ_INDEX)
      getOrInsert(this.#reads, context.toString('latin1'), () => this.#reads.size);
    if (type !== MessageType.MSG_APP_RESP && type !== MessageType.MSG_VOTE_RESP) return undefined;
    const known = getOrInsert(this.#incarnations, memberId, () => incarnation);
    return known === incarnation ? undefined : `two data directories responded as member ${formatId(memberId)}`;
  }

  restarted(identity: PeerIdentity, { term, vote, lastIndex }: RaftStatus): string | undefined {
    const promised = this.#promisesOf(identity);
    const name = this.#options.nameOf(identity.memberId);
    const promisedTerm = Math.max(promised.vote.term, promised.ack.term);
    if (term < promisedTerm) return `${name} restarted in term ${term} after responding in term ${promisedTerm}`;
    if (term > 0 && term === promised.vote.term && vote !== promised.vote.candidate) {
      return `${name} forgot its vote in term ${term}`;
    }
    if (term === promised.ack.term && lastIndex < promised.ack.index) {
      return `${name} acknowledged index ${promised.ack.index}, but restarted with a log that ends at ${lastIndex}`;
    }
    return undefined;
  }

  /** Releases a data directory from its promises, because a fault has rolled it back. */
  rolledBack({ memberId, incarnation }: PeerIdentity): void {
    this.#promises.delete(`${memberId} ${incarnation}`);
  }

  #confirmedRead({ from, to, term, index, context }: Message): string | undefined {
    const read = this.#reads.get(context.toString('latin1'));
    if (read === undefined || this.#quorum === undefined) return undefined;
    const { confirmations, leadership } = this.#term(term);
    const name = this.#options.nameOf(from);
    if (index < (leadership?.firstIndex ?? 0))
      return `${name} confirmed a read before the first commit of term ${term}`;
    const followers = new Set([...confirmations].filter(([, arrived]) => arrived > read).map(([id]) => id));
    // The request confirms the leader too, unless its sender had voted in a later term.
    if ((this.#readTerms.get(context.toString('latin1')) ?? 0) <= term) followers.add(to);
    return followers.size + 1 < this.#quorum ? `${name} confirmed a read without a quorum in term ${term}` : undefined;
  }

  #preCampaigned({ from, term }: Message): string | undefined {
    // A new cluster starts in term 1.
    const isInflated = this.#quorum !== undefined && term > Math.max(this.highestTerm, 1) + 1;
    return isInflated ? `${this.#options.nameOf(from)} raised its term to ${term - 1} without an election` : undefined;
  }

  #campaigned({ from, term, logTerm, index }: Message): string | undefined {
    const { preVote, nameOf } = this.#options;
    const { candidates, admitted } = this.#term(term);
    candidates.set(from, { term: logTerm, index });
    const hasSkipped = preVote && this.#quorum !== undefined && !admitted.has(from);
    return hasSkipped ? `${nameOf(from)} campaigned in term ${term} without a pre-vote` : undefined;
  }

  #led(sender: PeerIdentity, message: Message): string | undefined {
    const { nameOf } = this.#options;
    const { from, term, entries, commit } = message;
    if (entries.some((entry) => entry.type !== EntryType.ENTRY_NORMAL && entry.term > 1)) this.#quorum = undefined;
    const { leadership } = this.#term(term);
    if (leadership === undefined) return this.#elected(message);
    if (leadership.leader !== from)
      return `two leaders in term ${term}: ${nameOf(leadership.leader)} and ${nameOf(from)}`;
    for (const { type, index, term: entryTerm } of entries) {
      if (type === EntryType.ENTRY_NORMAL || entryTerm !== term || index <= leadership.changeIndex) continue;
      if (commit < leadership.changeIndex) return `${nameOf(from)} has two uncommitted membership changes`;
      leadership.changeIndex = index;
    }
    // A heartbeat's commit index is capped at what its receiver has.
    const hasAdvanced = message.type === MessageType.MSG_APP && commit > leadership.commit;
    return hasAdvanced ? this.#committed(sender, leadership, message) : undefined;
  }

  #committed(sender: PeerIdentity, leadership: Leadership, { from, term, commit }: Message): string | undefined {
    if (this.#quorum === undefined) return undefined;
    const name = this.#options.nameOf(from);
    leadership.commit = commit;
    if (commit < leadership.firstIndex) return `${name} committed index ${commit} before an entry of its term ${term}`;
    const followers = [...leadership.acks].filter(([id, index]) => id !== from && index >= commit).length;
    if (followers + 1 < this.#quorum) return `${name} committed index ${commit} without a quorum`;
    // The leader has counted its own copy.
    if (followers < this.#quorum) this.#acknowledged(sender, term, commit);
    return undefined;
  }

  /** Handles a leader's first message, which is an append that follows its last entry. */
  #elected({ from, term, index, logTerm, commit }: Message): string | undefined {
    const { nameOf, onLeader } = this.#options;
    const current = this.#term(term);
    current.leadership = { leader: from, firstIndex: index + 1, commit, acks: new Map(), changeIndex: 0 };
    onLeader(from, term);
    if (this.#quorum === undefined) return undefined;
    const votes = [...current.votes.values()].filter((candidate) => candidate === from).length;
    if (votes + 1 < this.#quorum) return `${nameOf(from)} leads term ${term} without a quorum of votes`;
    if (current.votes.has(from)) return `${nameOf(from)} leads term ${term}, in which it voted for another member`;
    for (const [earlier, { leadership }] of this.#terms) {
      if (earlier >= term || leadership === undefined || leadership.commit < leadership.firstIndex) continue;
      if (index < leadership.commit || logTerm < earlier) {
        return `${nameOf(from)} leads term ${term} without committed index ${leadership.commit} of term ${earlier}`;
      }
    }
    return undefined;
  }

  #acknowledged(sender: PeerIdentity, term: number, index: number): void {
    const promises = this.#promisesOf(sender);
    if (term > promises.ack.term || (term === promises.ack.term && index > promises.ack.index)) {
      promises.ack = { term, index };
    }
    const acks = this.#term(term).leadership?.acks;
    acks?.set(sender.memberId, Math.max(index, acks.get(sender.memberId) ?? 0));
  }

  #voted(sender: PeerIdentity, { from, to, term }: Message): string | undefined {
    const { nameOf } = this.#options;
    const { votes, candidates } = this.#term(term);
    const promises = this.#promisesOf(sender);
    if ((votes.get(from) ?? to) !== to) return `${nameOf(from)} voted twice in term ${term}`;
    votes.set(from, to);
    if (term >= promises.vote.term) promises.vote = { term, candidate: to };
    const last = candidates.get(to);
    const { ack } = promises;
    const firstIndex = this.#term(ack.term).leadership?.firstIndex ?? Number.POSITIVE_INFINITY;
    if (last === undefined || this.#quorum === undefined || ack.term >= term || ack.index < firstIndex)
      return undefined;
    // A leader in between may have overwritten the acknowledged entries.
    for (let between = ack.term + 1; between < term; between++) if (this.#term(between).leadership) return undefined;
    const isCurrent = last.term > ack.term || (last.term === ack.term && last.index >= ack.index);
    return isCurrent
      ? undefined
      : `${nameOf(from)} voted in term ${term} for ${nameOf(to)}, whose log is behind its own`;
  }

  #term(number: number): Term {
    return getOrInsert(this.#terms, number, () => new Term());
  }

  #promisesOf({ memberId, incarnation }: PeerIdentity): Promises {
    return getOrInsert(this.#promises, `${memberId} ${incarnation}`, () => new Promises());
  }
}
