/**
 * Role, message and entry types and their constructors. Constructors set all fields in the same
 * order, so that objects share one V8 hidden class. The wire types are imported from the proto
 * package as types only, so the core has no runtime dependency on it.
 */
import type { MemberId } from '@quorate/base';
import type {
  ConfChange,
  ConfChangeV2,
  Entry,
  HardState,
  Message,
  ConfChangeTransition as WireConfChangeTransition,
  ConfChangeType as WireConfChangeType,
  EntryType as WireEntryType,
  MessageType as WireMessageType,
} from '@quorate/proto';

/** A member's role in its term. */
export const Role = { follower: 0, candidate: 1, leader: 2, preCandidate: 3 } as const;
export type Role = (typeof Role)[keyof typeof Role];

/** Message types, as on the wire. */
export const MessageType: typeof WireMessageType = {
  MSG_HUP: 0,
  MSG_BEAT: 1,
  MSG_PROP: 2,
  MSG_APP: 3,
  MSG_APP_RESP: 4,
  MSG_VOTE: 5,
  MSG_VOTE_RESP: 6,
  MSG_SNAP: 7,
  MSG_HEARTBEAT: 8,
  MSG_HEARTBEAT_RESP: 9,
  MSG_UNREACHABLE: 10,
  MSG_SNAP_STATUS: 11,
  MSG_CHECK_QUORUM: 12,
  MSG_TRANSFER_LEADER: 13,
  MSG_TIMEOUT_NOW: 14,
  MSG_READ_INDEX: 15,
  MSG_READ_INDEX_RESP: 16,
  MSG_PRE_VOTE: 17,
  MSG_PRE_VOTE_RESP: 18,
  MSG_STORAGE_APPEND: 19,
  MSG_STORAGE_APPEND_RESP: 20,
  MSG_STORAGE_APPLY: 21,
  MSG_STORAGE_APPLY_RESP: 22,
  MSG_FORGET_LEADER: 23,
  MSG_READ_LEASE: 24,
  MSG_READ_LEASE_RESP: 25,
  MSG_READ_LEASE_RELEASE: 26,
  MSG_HISTORY_REQ: 27,
  MSG_DIVERGED: 28,
};

/** Returns the protobuf name of a message type, for logging. */
export function messageTypeName(type: number): string {
  return Object.entries(MessageType).find(([, number]) => number === type)?.[0] ?? String(type);
}

/** Entry types, as on the wire. */
export const EntryType: typeof WireEntryType = {
  ENTRY_NORMAL: 0,
  ENTRY_CONF_CHANGE: 1,
  ENTRY_CONF_CHANGE_V2: 2,
};

/** Kinds of a single configuration change, as on the wire. */
export const ConfChangeType: typeof WireConfChangeType = {
  CONF_CHANGE_ADD_NODE: 0,
  CONF_CHANGE_REMOVE_NODE: 1,
  CONF_CHANGE_UPDATE_NODE: 2,
  CONF_CHANGE_ADD_LEARNER_NODE: 3,
};

/** How a joint configuration is entered and left, with the wire values. */
export const ConfChangeTransition: typeof WireConfChangeTransition = {
  CONF_CHANGE_TRANSITION_AUTO: 0,
  CONF_CHANGE_TRANSITION_JOINT_IMPLICIT: 1,
  CONF_CHANGE_TRANSITION_JOINT_EXPLICIT: 2,
};

/**
 * Address of the local thread that makes entries, hard state and snapshots durable (asynchronous
 * storage writes only).
 */
export const localAppendThread: MemberId = 0xffff_ffff_ffff_ffffn;
/**
 * Address of the local thread that applies committed entries (asynchronous storage writes only).
 */
export const localApplyThread: MemberId = 0xffff_ffff_ffff_fffen;

/** Whether `id` is one of the two local threads and not a member. */
export function isLocalThread(id: MemberId): boolean {
  return id === localAppendThread || id === localApplyThread;
}

/** Encodes and decodes one payload type. The codecs of the proto package implement it. */
export interface PayloadCodec<T> {
  encode(value: T): Buffer;
  /** Throws on malformed bytes. */
  decode(bytes: Uint8Array): T;
}

/**
 * Codecs for configuration change entries, typically `{ v1: ConfChange, v2: ConfChangeV2 }` from
 * the proto package.
 */
export interface ConfChangeCodec {
  readonly v1: PayloadCodec<ConfChange>;
  readonly v2: PayloadCodec<ConfChangeV2>;
}

/** Volatile state that is not persisted: the leader and the local role. */
export interface SoftState {
  /** Id of the leader, or 0n if unknown. */
  readonly leader: MemberId;
  readonly role: Role;
}

/** A confirmed read, which can be served once `index` is applied. */
export interface ReadState {
  /** Commit index when the leader accepted the request. */
  readonly index: number;
  /** The bytes that the caller passed to readIndex. */
  readonly requestContext: Buffer;
}

/** Shared empty payload. */
export const emptyBytes: Buffer = Buffer.alloc(0);

/** Creates an entry whose term and index the leader assigns on append. */
export function newEntry(type: number, data: Buffer): Entry {
  return { term: 0, index: 0, type, data };
}

/** Creates a message with only the type and recipient set. */
export function newMessage(type: number, to: MemberId): Message {
  return {
    type,
    to,
    from: 0n,
    term: 0,
    logTerm: 0,
    index: 0,
    entries: [],
    commit: 0,
    vote: 0n,
    snapshot: undefined,
    reject: false,
    rejectHint: 0,
    context: emptyBytes,
    responses: [],
    runId: 0,
    history: undefined,
  };
}

/** Returns whether the hard state has no term, vote or commit index. */
export function isEmptyHardState(state: HardState): boolean {
  return state.term === 0 && state.vote === 0n && state.commit === 0;
}

/**
 * Per-entry overhead in messages, on disk and in memory. It is an upper bound for tags, term,
 * index, type and length prefixes, so a size-limited batch stays within its limit when encoded.
 */
export const entryOverheadBytes = 32;

/** Returns an upper bound on the encoded size of `entries`. */
export function entriesSizeBytes(entries: readonly Entry[]): number {
  return payloadSizeBytes(entries) + entries.length * entryOverheadBytes;
}

/**
 * Returns the payload size of `entries` without overhead. Empty entries count as zero, so flow
 * control never rejects them.
 */
export function payloadSizeBytes(entries: readonly Entry[]): number {
  let size = 0;
  for (let i = 0; i < entries.length; i++) size += entries[i]!.data.length;
  return size;
}

/**
 * Returns the end of the longest prefix of `entries` in [lo, hi) that fits in `maxBytes`. A
 * nonempty range yields at least one entry, so an oversized entry still makes progress.
 */
export function limitSize(
  entries: readonly Entry[],
  bounds: { readonly lo: number; readonly hi: number },
  maxBytes: number,
): number {
  const { lo, hi } = bounds;
  if (maxBytes === Number.POSITIVE_INFINITY || hi - lo <= 1) return hi;
  let size = 0;
  for (let i = lo; i < hi; i++) {
    size += entries[i]!.data.length + entryOverheadBytes;
    if (size > maxBytes && i > lo) return i;
  }
  return hi;
}
