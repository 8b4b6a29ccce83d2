/**
 * Tracks the attempts of a write that may have a request ID. Once an attempt has an unknown
 * outcome, all later ones carry the same ID, so the cluster applies at most one of them. From then
 * on, an error counts as the write's result only if it rules out the earlier attempts too.
 */
import { type KvErrorCode, type RequestId, Status } from '@quorate/proto';
import { ClosedError, isTimeout, kvCodeOf, publicError, RpcError } from '../common/errors.ts';
import type { CallOptions } from './call-options.ts';
import { isUnavailable } from './call-retry.ts';
import type { Slots, WriteSession } from './write-session.ts';

/**
 * What to do after a failed attempt. `resend` means that the write needs a new ID or none, and
 * `retry` that the endpoint is unavailable. Undefined leaves it to the usual retry policy.
 */
export type Verdict = 'resend' | 'retry' | 'fail' | undefined;

/** A write is sent without an ID after this many of its sessions were evicted. */
const expiriesMax = 3;

/** Rejections that a retry can get only from the log, where they end all earlier attempts. */
const finalCodes: ReadonlySet<KvErrorCode | undefined> = new Set<KvErrorCode>([
  'compacted',
  'futureRev',
  'keyNotFound',
  'leaseExist',
  'leaseNotFound',
  'leaseTtlTooLarge',
  'noSpace',
]);

/** Uses `private` because `#` fields slow down construction. */
export class RetriableWrite {
  /** Whether the current attempt has been sent, instead of waiting for a session. */
  isSent = false;
  private readonly options: CallOptions | undefined;
  private session: WriteSession | undefined = undefined;
  private slots: Slots | undefined = undefined;
  private id: RequestId | undefined = undefined;
  /** The failure of an attempt with this ID that may have been applied. */
  private unknownOutcome: unknown = undefined;
  private expiries = 0;

  constructor(options: CallOptions | undefined) {
    this.options = options;
  }

  /** Whether the attempt that was sent has a request ID. */
  get hasId(): boolean {
    return this.id !== undefined;
  }

  /** Starts an attempt. Returns true if it has to wait until `session` is opened. */
  begin(session: WriteSession, nowMs: number): boolean {
    this.isSent = false;
    return this.unknownOutcome === undefined && this.expiries < expiriesMax && session.needsOpening(nowMs);
  }

  /** Returns the ID with which to send the attempt, or undefined to send it without one. */
  send(session: WriteSession): RequestId | undefined {
    this.isSent = true;
    if (this.unknownOutcome !== undefined) {
      this.id = { ...this.id!, attempt: this.id!.attempt + 1, isOverQuota: false };
      return this.id;
    }
    this.end();
    this.session = session;
    this.slots = session.slots;
    this.id = this.expiries < expiriesMax ? this.slots?.take() : undefined;
    return this.id;
  }

  /** Records that the attempt that began at `sentMs` succeeded. */
  succeeded(sentMs: number): void {
    if (this.id !== undefined) this.slots!.used(sentMs);
  }

  /** Judges a failed attempt. `isInTime` is false once the retry window has ended. */
  failed(failure: unknown, isInTime: boolean): Verdict {
    const isAlways = this.options?.retry === 'always';
    const code = kvCodeOf(failure);
    const failsFast = code === 'noLeader' && this.options?.requireLeader === true;
    const retry = isAlways || (isInTime && !failsFast) ? 'retry' : 'fail';
    if (!this.isSent) return isUnavailable(failure) ? retry : 'fail';
    if (this.id === undefined || (failure instanceof RpcError && !failure.sent)) return undefined;
    if (isUnavailable(failure)) {
      // Applications take these two errors to mean that the write was not applied.
      if (code === 'noLeader' || code === 'proposalDropped') this.unknownOutcome ??= failure;
      else this.unknownOutcome = failure;
      return retry;
    }
    if (code === 'requestIdExpired') this.session!.expired(this.slots!);
    const isUnsupported = isUnknownMethod(failure);
    if (this.unknownOutcome !== undefined && !isAlways) {
      return isUnsupported || code === 'tooManyRequests' ? retry : 'fail';
    }
    if (isUnsupported) this.session!.refused();
    else if (code !== 'requestIdExpired') return 'fail';
    this.expiries += 1;
    this.unknownOutcome = undefined;
    return 'resend';
  }

  /** Returns the error for the caller, given the one that ended the last attempt. */
  errorOf(error: unknown): unknown {
    const { unknownOutcome, options } = this;
    if (unknownOutcome === undefined || options?.retry === 'always' || finalCodes.has(kvCodeOf(error))) return error;
    const isAborted = options?.signal?.aborted === true && error === options.signal.reason;
    const isFromCluster = error instanceof RpcError || kvCodeOf(error) !== undefined;
    const isUnknown = isAborted || isTimeout(error) || error instanceof ClosedError || !isFromCluster;
    return isUnknown ? error : publicError(unknownOutcome);
  }

  /** Releases the write's slot. Its next write keeps delayed attempts from taking effect. */
  end(): void {
    if (this.id !== undefined) this.slots!.release(this.id);
    this.id = undefined;
  }
}

/** Whether the server lacks the method. Transports use the same status for a malformed response. */
function isUnknownMethod(failure: unknown): boolean {
  if (!(failure instanceof RpcError) || failure.status !== Status.UNIMPLEMENTED) return false;
  return !/^(?:No message|Too many responses) received/.test(failure.details);
}
