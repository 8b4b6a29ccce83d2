/**
 * The errors that calls reject with, such as `RpcError`, `CompactedError` and `LeaseLostError`. A
 * text etcd knows becomes its KvError, whatever status it came with; everything else is an RpcError
 * that keeps status and text. What matters most after a failed write is whether it may have
 * happened: `sent` says when it cannot.
 */
import { formatRpcError, KvError, kvErrorCodeOf, ResponseHeader, Status, type StatusCode } from '@quorate/proto';

/** Where and how a call failed. */
export interface RpcFailure {
  readonly status: StatusCode;
  /** The server's or the transport's text. */
  readonly details: string;
  /** The endpoint as configured; empty when none was reached. */
  readonly endpoint: string;
  /** False only when the request provably never left this process. */
  readonly sent: boolean;
}

/** More about a failure for people: stands in the error's message, behind the details. */
interface Explained {
  readonly explanation?: string | undefined;
}

/**
 * A call failed with something other than one of etcd's errors: no member could be reached, say, or
 * time was up.
 */
export class RpcError extends Error implements RpcFailure {
  readonly status: StatusCode;
  readonly details: string;
  readonly endpoint: string;
  readonly sent: boolean;

  constructor(failure: RpcFailure & Explained, options?: ErrorOptions) {
    const { details, explanation } = failure;
    super(explanation === undefined ? details : `${details}: ${explanation}`, options);
    this.name = 'RpcError';
    this.status = failure.status;
    this.details = failure.details;
    this.endpoint = failure.endpoint;
    this.sent = failure.sent;
  }
}

/**
 * The client, or the embedded member, was closed before the call was answered; a write may have
 * happened. Loops over watches, keep-alives and leaders end without it.
 */
export class ClosedError extends RpcError {
  constructor({ details = 'the client is closed', sent = false }: { details?: string; sent?: boolean } = {}) {
    super({ status: Status.CANCELLED, details, endpoint: '', sent });
    this.name = 'ClosedError';
  }
}

/** A watch cannot go on: what it would be given next was compacted away. */
export class CompactedError extends KvError {
  /**
   * The oldest available revision. To recover, read the state again, and watch from the revision
   * after that read.
   */
  readonly compactRevision: number;
  /** Of the response that ended the watch: which member, in which term; its revision is 0. */
  readonly header: ResponseHeader;

  constructor(compactRevision: number, header: ResponseHeader = ResponseHeader.create()) {
    super('compacted');
    this.name = 'CompactedError';
    this.compactRevision = compactRevision;
    this.header = header;
  }
}

/**
 * A watch cannot go on: the store lost its data, or was restored from an older backup. What helps
 * is the same as after a compaction: read the state again, and watch from the revision after that.
 */
export class StoreReplacedError extends CompactedError {
  constructor(header: ResponseHeader, seenRevision: number) {
    super(1, header);
    this.name = 'StoreReplacedError';
    const now = `it is at revision ${header.revision}, and was at ${seenRevision}`;
    this.message = `the store is another one, or was restored from an older backup: ${now}`;
  }
}

/** A member refused or ended a watch for a reason that is none of etcd's errors. */
export class WatchCanceledError extends Error {
  /** As the member put it; may be empty. */
  readonly reason: string;

  constructor(reason: string) {
    super(reason === '' ? 'the member cancelled the watch' : reason);
    this.name = 'WatchCanceledError';
    this.reason = reason;
  }
}

/** A lease has ended, or may have ended for all this process can know. */
export class LeaseLostError extends Error {
  readonly lease: bigint;
  /**
   * `gone`: a member said so · `expired`: no renewal was acknowledged within its time, by the local
   * clock; `cause` is what renewals were refused with, if they were.
   */
  readonly kind: 'gone' | 'expired';
  /** @deprecated Use {@link kind}. */
  readonly how: 'gone' | 'expired';

  constructor(lease: bigint, kind: 'gone' | 'expired', options?: ErrorOptions) {
    super(kind === 'gone' ? 'requested lease not found' : 'lease not renewed within its TTL', options);
    this.name = 'LeaseLostError';
    this.lease = lease;
    this.kind = kind;
    this.how = kind;
  }
}

/** The text for "time is up", the same as etcd's clients print. */
export const deadlineText = 'context deadline exceeded';

/** Time was up before an answer came; `cause` is the last thing that went wrong on the way. */
export function deadlineError(
  failure: Explained & { readonly endpoint: string; readonly sent: boolean; readonly cause?: unknown },
): RpcError {
  const { cause, ...where } = failure;
  return new RpcError(
    { status: Status.DEADLINE_EXCEEDED, details: deadlineText, ...where },
    cause === undefined ? undefined : { cause },
  );
}

/** No connection came about in time. */
export function dialTimeout(endpoint: string, timeoutMs: number): RpcError {
  const details = `no connection within ${Math.round(timeoutMs)} ms`;
  return new RpcError({ status: Status.UNAVAILABLE, details, endpoint, sent: false });
}

/** The member ended a call without an answer, as one does that goes down. */
export function endedByMember(endpoint: string, cause?: unknown): RpcError {
  const details = 'the member ended the call';
  return new RpcError({ status: Status.UNAVAILABLE, details, endpoint, sent: true }, { cause });
}

/** True when this side gave up waiting for an answer. */
export function isLate(failure: unknown): boolean {
  return failure instanceof RpcError && failure.details === deadlineText;
}

/** The error a caller sees: KvError for texts of etcd, otherwise the RpcError itself. */
export function publicError(error: unknown): unknown {
  if (!(error instanceof RpcError)) return error;
  const code = kvErrorCodeOf(error.details);
  return code === undefined ? error : new KvError(code, { cause: error });
}

/** One line for people, the way etcd's tools word it. */
export function errorText(error: unknown): string {
  if (error instanceof KvError) return error.message;
  if (error instanceof RpcError) {
    return error.details === deadlineText ? deadlineText : formatRpcError(error.status, error.details);
  }
  return error instanceof Error ? error.message : String(error);
}
