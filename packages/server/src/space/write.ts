/** A write between its handler and its proposal, as its queue and the gates see it. */
import type { InternalRaftRequest, KvError } from '@quorate/proto';
import type { Reply, ServerCall } from '@quorate/rpc';
import type { Credentials } from '../auth/access.ts';

/** The call of a write. A write without one is anonymous. */
export interface WriteCall extends Credentials, Partial<Pick<ServerCall, 'connection' | 'onCancel'>> {
  /** Set for a call through a `MemberChannel`, whose errors say whether the write can have had an effect. */
  readonly embedded?: { isQueued: boolean } | undefined;
}

/** Uses `private` because `#` fields slow down construction. */
export class Write {
  readonly call: WriteCall | undefined;
  readonly request: InternalRaftRequest;
  /** The bytes that it may add to the store. */
  readonly cost: number;
  reply: Reply<unknown>;
  /** When it was first left in its queue. */
  heldSinceMs: number | undefined = undefined;
  /** Set by the gate that will call {@link resume}. */
  isWaiting = false;
  /** Whether it did not fit when no space could be freed, so that it does not wait for space again. */
  hasFoundNoSpace = false;
  /** Whether the member has caught up with the leader since the write arrived. */
  isCurrent = false;
  /** Whether it has been proposed, rejected or canceled. */
  isDone = false;
  private readonly onResume: (write: Write) => void;

  constructor(
    call: WriteCall | undefined,
    request: InternalRaftRequest,
    reply: Reply<unknown>,
    cost: number,
    onResume: (write: Write) => void,
  ) {
    this.call = call;
    this.request = request;
    this.reply = reply;
    this.cost = cost;
    this.onResume = onResume;
  }

  hold(nowMs: number): void {
    this.heldSinceMs = nowMs;
    if (this.call?.embedded !== undefined) this.call.embedded.isQueued = true;
  }

  /** Ends a wait, and rejects the write if there is an `error`. Its queue may propose immediately. */
  resume(error?: KvError): void {
    this.isWaiting = false;
    if (error !== undefined) this.fail(error);
    this.onResume(this);
  }

  /** Calls `listener` before the response or error is sent. */
  onReply(listener: () => void): void {
    this.reply = new NotifyingReply(this.reply, listener);
  }

  finish(): void {
    this.isDone = true;
    if (this.call?.embedded !== undefined) this.call.embedded.isQueued = false;
  }

  fail(error: unknown): void {
    if (this.isDone) return;
    this.finish();
    this.reply.fail(error);
  }
}

/** Calls `onReply` before it passes on the response or error. */
export class NotifyingReply implements Reply<unknown> {
  readonly takesMessages: boolean;
  private readonly reply: Reply<unknown>;
  private readonly onReply: (hasFailed: boolean) => void;

  constructor(reply: Reply<unknown>, onReply: (hasFailed: boolean) => void) {
    this.takesMessages = reply.takesMessages === true;
    this.reply = reply;
    this.onReply = onReply;
  }

  ok(response: unknown): void {
    this.onReply(false);
    this.reply.ok(response);
  }

  encoded(bytes: Buffer): void {
    this.onReply(false);
    this.reply.encoded(bytes);
  }

  pieces(pieces: readonly Buffer[]): void {
    this.onReply(false);
    this.reply.pieces(pieces);
  }

  fail(error: unknown): void {
    this.onReply(true);
    this.reply.fail(error);
  }
}
