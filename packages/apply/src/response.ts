/** Encodes the response to an applied request, with this member's header. */
import {
  encodeDeleteRangeResponse,
  encodeHeaderResponse,
  encodePutResponse,
  encodeRangeResponse,
  encodeTxnResponse,
  type HeaderPrefix,
  type KvError,
  noPrefix,
  type OpParts,
  type PutResponse,
  ResponseHeader,
} from '@quorate/proto';
import type { Outcome } from './applier.ts';
import { sizeOfRows } from './response-limit.ts';

/** The result of a successfully applied request. */
export interface Applied {
  /** Encoded response message, header included. */
  readonly response: Buffer;
  /**
   * The response as an object, for in-process callers. Undefined if it is assembled from stored
   * bytes.
   */
  readonly message?: unknown;
  /** The revision in the response header. */
  readonly revision: number;
  /**
   * Set for compactions only. Settles when this member has physically removed the compacted rows.
   */
  readonly physical: Promise<void> | undefined;
  /** Set if the response was too large to build, and has only its header. */
  readonly oversized?: Oversized;
}

export interface Oversized {
  /** Whether the request changed the store. */
  readonly hasWritten: boolean;
}

/** The result for a caller: a response, or the error that rejected the request. */
export type ApplyResult = Applied | KvError;

/** A put response with only a header, built lazily as bytes or as a message. */
class AppliedPut implements Applied {
  readonly revision: number;
  readonly physical = undefined;
  private readonly headerPrefix: HeaderPrefix;

  constructor(revision: number, headerPrefix: HeaderPrefix) {
    this.revision = revision;
    this.headerPrefix = headerPrefix;
  }

  get response(): Buffer {
    const { headerPrefix, revision } = this;
    return encodeHeaderResponse({ headerPrefix, revision });
  }

  get message(): PutResponse {
    const { clusterId, memberId, raftTerm } = this.headerPrefix.header;
    const header = ResponseHeader.create({ clusterId, memberId, revision: this.revision, raftTerm });
    return { header, prevKv: undefined };
  }
}

/** Encodes an outcome as a response. Encoding of a plain put is deferred until it is sent. */
export function encodeOutcome(outcome: Outcome, headerPrefix: HeaderPrefix): Applied {
  if (outcome.op === 'put' && outcome.prevKv === undefined) return new AppliedPut(outcome.revision, headerPrefix);
  const physical = outcome.op === 'compaction' ? outcome.physical : undefined;
  return { response: encodeResponse(outcome, headerPrefix), revision: outcome.revision, physical };
}

/** Returns the result of a request whose response is too large. */
export function oversizedResult(revision: number, hasWritten: boolean, headerPrefix: HeaderPrefix): Applied {
  const response = encodeHeaderResponse({ headerPrefix, revision });
  return { response, revision, physical: undefined, oversized: { hasWritten } };
}

/** Encodes a response that is the same on all members, with only the revision in its header. */
export function encodeWithoutMember(outcome: Outcome): Buffer {
  return encodeResponse(outcome, noPrefix);
}

/**
 * Estimates the size of a response without encoding it, or returns 0 if it has only a header.
 * Eviction depends on the result, so changing it requires a feature gate.
 */
export function resultBytesOf(outcome: Outcome): number {
  if (outcome.op === 'done' || outcome.op === 'compaction') return 0;
  if (outcome.op === 'put' && outcome.prevKv === undefined) return 0;
  if (outcome.op === 'oversized') return Number.POSITIVE_INFINITY;
  return outcome.op === 'message' ? partBytes : bytesOf(outcome);
}

/** Estimated size of an operation's response without its key-values. */
export const partBytes = 32;

function bytesOf(parts: OpParts): number {
  if (parts.op === 'put') return partBytes + (parts.prevKv?.length ?? 0);
  if (parts.op === 'txn') return parts.responses.reduce((sum, inner) => sum + bytesOf(inner), partBytes);
  return partBytes + sizeOfRows(parts.op === 'range' ? parts.kvs : parts.prevKvs);
}

function encodeResponse(outcome: Outcome, headerPrefix: HeaderPrefix): Buffer {
  const { revision } = outcome;
  switch (outcome.op) {
    case 'put':
      return encodePutResponse({ headerPrefix, revision, prevKv: outcome.prevKv });
    case 'range': {
      const { kvs, more, count } = outcome;
      return encodeRangeResponse({ headerPrefix, revision, kvs, more, count });
    }
    case 'deleteRange': {
      const { deleted, prevKvs } = outcome;
      return encodeDeleteRangeResponse({ headerPrefix, revision, deleted, prevKvs });
    }
    case 'txn': {
      const { succeeded, responses } = outcome;
      return encodeTxnResponse({ headerPrefix, revision, succeeded, responses });
    }
    case 'message':
      // Protobuf fields can be encoded separately and concatenated.
      return Buffer.concat([encodeHeaderResponse({ headerPrefix, revision }), outcome.encode()]);
    default:
      return encodeHeaderResponse({ headerPrefix, revision });
  }
}
