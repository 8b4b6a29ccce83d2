/**
 * The interface of the connections between members, which the simulator implements as well.
 * Delivery is at most once and in order per direction while a connection lasts; raft copes with
 * loss. A state too large for a message (a snapshot) travels on a stream of its own, with its own
 * flow control.
 */
import type { ClusterId, MemberId } from '@quorate/base';
import type {
  FormingState,
  HashAnswer,
  HashAsk,
  JoinAnswer,
  JoinAsk,
  LeaseAnswer,
  LeaseAsk,
  Message,
  PeerMember,
  PromoteAnswer,
} from '@quorate/proto';

/** The sender of messages; the other side refuses them when it does not match. */
export interface PeerIdentity {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
  /** Random per data directory, so that a wiped member is told apart from its former self. */
  readonly incarnation: bigint;
}

/** Another member and where it can be reached. */
export interface PeerAddress {
  readonly id: MemberId;
  /** For logs; absent or empty while it is not known. */
  readonly name?: string;
  readonly urls: readonly string[];
}

/** A member's knowledge of its cluster, as asked by peers. */
export interface PeerInfo {
  readonly members: readonly PeerMember[];
  readonly leader: MemberId;
  readonly appliedIndex: number;
  /** The version of kvd that members must have at least. */
  readonly neededVersion: string;
  /** Bytes of its store that are in use; absent where nothing is known of them. */
  readonly storeInUseBytes?: number;
}

/** The answer to a member that has no data yet. */
export interface RemoteInfo extends PeerInfo {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
}

/** A member's whole state, on its way: the message says where it stands. */
export interface StateStream {
  readonly message: Message;
  readonly chunks: SnapshotChunks;
}

/** A question to the leader about a lease. */
export type LeaseQuestion = Pick<LeaseAsk, 'id' | 'renew' | 'keys'>;

/** Which hash of the history is asked for. */
export type HashQuestion = Pick<HashAsk, 'revision' | 'ofCompaction'>;

/** A member without data that asks for an id. */
export type JoinQuestion = Pick<JoinAsk, 'name' | 'peerUrls' | 'replace'> & { readonly incarnation: bigint };

/**
 * Chunks of an encoded snapshot, in order; the sender pulls, so a slow receiver slows the reading.
 */
export type SnapshotChunks = AsyncIterable<Buffer>;

/** The member's handlers, called by the transport. */
export interface PeerHandler {
  /**
   * Messages of one batch from one peer, already checked to be of this cluster and for this member.
   */
  receive(messages: readonly Message[]): void;
  /**
   * A snapshot stream: resolves when the state is on disk and handed to raft; rejects when it was
   * refused or damaged.
   */
  receiveSnapshot(message: Message, chunks: SnapshotChunks): Promise<void>;
  /** `peer` takes messages from now on, and may have missed all that came before. */
  connected(peer: MemberId): void;
  /** A message to `peer` could not be delivered. */
  unreachable(peer: MemberId): void;
  /**
   * Nobody listens at `peer`'s address any more, although the machine answers: its process is dead.
   */
  gone(peer: MemberId): void;
  /**
   * The remaining time of a lease, after its renewal if that is asked for. Rejects when it is not
   * known now.
   */
  lease(ask: LeaseQuestion): Promise<LeaseAnswer>;
  /** This member's knowledge of the cluster, for members that join or check. */
  info(): PeerInfo;
  /**
   * This member's whole state, for one whose own is damaged. Rejects when there is none to be had
   * now.
   */
  state(): Promise<StateStream>;
  /** The hash of this member's history. Never rejects: an answer says why there is none. */
  hash(ask: HashQuestion): Promise<HashAnswer>;
  /** Makes a learner a voter, if this member leads. */
  promote(id: MemberId): Promise<PromoteAnswer>;
  /** Gives a member without data an id in the cluster, if this member leads. */
  join(ask: JoinQuestion): Promise<JoinAnswer>;
  /** Where this member is reached by its peers. */
  peerUrls(): readonly string[];
  /** Whether a member is on the list as applied here: others can ask and propose nothing. */
  isMember(id: MemberId): boolean;
  /** Why a member is not to be listened to; undefined when it is. */
  refusalOf(speaker: Speaker): Refusal | undefined;
  /** `peer` does not listen to this member any more, for good. */
  refusedBy(peer: MemberId, refusal: Refusal): void;
}

export interface PeerCondition {
  readonly outage: string;
  /** Milliseconds that its clock is ahead of this member's; undefined while that is not known. */
  readonly clockAheadMs: number | undefined;
}

/** Who answers at an address: a member of a running cluster, or one without data. */
export type Encounter =
  | { readonly at: 'running'; readonly info: RemoteInfo }
  | { readonly at: 'forming'; readonly state: FormingState };

/** A member that has no data, and so no identity yet, as the transport sees it. */
export interface FormingParty {
  /** The response to other members without data. */
  readonly state: () => FormingState;
  /** Receives the URLs of a member without data that called. */
  readonly calledFrom: (urls: readonly string[]) => void;
  /** Receives the URLs or the host of a running cluster's member that expects a peer here. */
  readonly calledByCluster: (caller: string) => void;
}

/** What members without data say to others, before {@link PeerTransport.start}. */
export interface FormingPeers {
  /** Passes incoming calls to `party` until the transport starts. */
  answer(party: FormingParty): void;
  /**
   * Asks who is at `url`, and says that the asker is at `own`. Rejects when there is no answer in
   * time.
   */
  meet(url: string, own: readonly string[], timeoutMs: number): Promise<Encounter>;
  /** Asks the member `to` for an id in its cluster. Rejects when there is no answer in time. */
  join(
    url: string,
    to: Pick<PeerIdentity, 'clusterId' | 'memberId'>,
    ask: JoinQuestion,
    timeoutMs: number,
  ): Promise<JoinAnswer>;
}

export interface PeerTransport {
  /** Absent: members cannot find each other over this transport. */
  readonly forming?: FormingPeers;
  /** Starts to accept and to connect. */
  start(identity: PeerIdentity, handler: PeerHandler): Promise<void>;
  /**
   * Asks the member at `url` for its knowledge of the cluster; may be called before start. Rejects
   * when it does not answer in time.
   */
  fetchInfo(url: string, timeoutMs: number): Promise<RemoteInfo>;
  /**
   * Asks the member `peer` at `url` for its whole state; may be called before start. Rejects when
   * it cannot be had; the chunks throw when the stream breaks.
   */
  fetchState(url: string, who: { readonly own: PeerIdentity; readonly peer: MemberId }): Promise<StateStream>;
  /**
   * The other members as of now; connections to and from members that are refused end. One that is
   * not listed and not refused, but speaks to us, knows more than we do: it is answered at the
   * address it names.
   */
  setPeers(peers: readonly PeerAddress[]): void;
  /**
   * Sends without waiting; messages of one call to one peer travel together. Lost messages are
   * reported as unreachable.
   */
  send(messages: readonly Message[]): void;
  /**
   * Whether requests that are forwarded to `peer` now would leave soon. Otherwise they may be lost.
   */
  takesRequests(peer: MemberId): boolean;
  /** Sends a snapshot; resolves when the receiver has it. */
  sendSnapshot(message: Message, chunks: SnapshotChunks): Promise<void>;
  /**
   * Asks a member that may lead about a lease; rejects when there is no answer within `timeoutMs`.
   */
  askLease(to: MemberId, ask: LeaseQuestion, timeoutMs: number): Promise<LeaseAnswer>;
  /**
   * Asks a member that may lead to make a learner a voter; rejects when there is no answer within
   * `timeoutMs`.
   */
  askPromote(to: MemberId, id: MemberId, timeoutMs: number): Promise<PromoteAnswer>;
  /**
   * Asks a member for the hash of its history; rejects when there is no answer within `timeoutMs`.
   */
  askHash(to: MemberId, ask: HashQuestion, timeoutMs: number): Promise<HashAnswer>;
  /**
   * Milliseconds (clock) since when the peer is connected without a break, undefined while it is
   * not.
   */
  connectedSinceMs(peer: MemberId): number | undefined;
  /**
   * Version of the server that the peer runs, as it said when it was connected last; undefined
   * before.
   */
  versionOf(peer: MemberId): string | undefined;
  /**
   * Version of kvd that the peer runs: empty for 0.1.0; undefined while it is not connected, as it
   * may come back with another one.
   */
  programOf(peer: MemberId): string | undefined;
  /** For the operator: why `peer` cannot be reached, empty when it can, and how its clock goes. */
  conditionOf?(peer: MemberId): PeerCondition;
  stop(): Promise<void>;
}

/** Why a member is not listened to. */
export const Refusal = { removed: 'removed', otherIncarnation: 'otherIncarnation' } as const;
/** The last kind is of members that are too old for what the cluster uses. */
export type Refusal = (typeof Refusal)[keyof typeof Refusal] | `needs kvd ${string}`;

/** The sender of a message, and its data directory. */
export interface Speaker {
  readonly from: MemberId;
  readonly incarnation: bigint;
  /** Its version of kvd; that of members who say none is 0.1.0. */
  readonly program?: string;
}
