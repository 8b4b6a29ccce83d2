/**
 * Applies a write with a request ID at most once, and opens and expires write sessions.
 *
 * | the write's slot holds | effect |
 * |---|---|
 * | nothing, or an earlier write | the write is applied |
 * | this write, which changed the state | the stored result is returned |
 * | an earlier attempt of this write, which changed nothing | the write is applied |
 * | anything else, or the session or result is gone | KvError requestIdExpired |
 *
 * A rejection, or a transaction that writes nothing, therefore needs no stored result. The client
 * listens only to its latest attempt, whose record keeps all earlier ones from taking effect.
 */
import { type AuthStore, anonymous, decide } from '@quorate/auth';
import type { Steps } from '@quorate/base';
import {
  type InternalRaftRequest,
  KvError,
  OpenSessionResponse,
  type RequestId,
  type SessionRecord,
  sessionSlotsMax,
} from '@quorate/proto';
import { type Applier, messageOutcome, type Outcome, type ReplicatedStore, type Unfinished } from './applier.ts';
import { kindOf } from './request-kinds.ts';
import { resultBytesMaxOf, type Session, type Slot, type WriteSessions } from './write-sessions.ts';

export interface DeduplicatorOptions {
  readonly sessions: WriteSessions;
  readonly auth: AuthStore;
  readonly store: Pick<ReplicatedStore, 'currentRevision'>;
  /** Returns the index of the entry being applied. */
  readonly entryIndex: () => number;
}

export class Deduplicator implements Applier {
  readonly #inner: Applier;
  readonly #options: DeduplicatorOptions;

  constructor(inner: Applier, options: DeduplicatorOptions) {
    this.#inner = inner;
    this.#options = options;
  }

  apply(request: InternalRaftRequest, responseBytesMax: number): Outcome | Unfinished {
    if (request.requestId !== undefined) return this.#write(request, request.requestId, responseBytesMax);
    if (request.sessionOpen !== undefined) return this.#open(request.sessionOpen, usernameOf(request));
    if (request.sessionExpiry === undefined) return this.#inner.apply(request, responseBytesMax);
    this.#options.sessions.expire(request.sessionExpiry.index);
    return { op: 'done', revision: this.#options.store.currentRevision };
  }

  #open(record: SessionRecord, username: string): Outcome {
    const { sessions, store, entryIndex } = this.#options;
    const session = entryIndex();
    sessions.open(session, { ...record, username });
    return messageOutcome(store.currentRevision, OpenSessionResponse, { session, secret: record.secret });
  }

  #write(request: InternalRaftRequest, id: RequestId, responseBytesMax: number): Outcome | Unfinished {
    const session = this.#options.sessions.find(id, usernameOf(request));
    if (session === undefined || id.slot >= sessionSlotsMax) throw new KvError('requestIdExpired');
    const slot = session.slots.get(id.slot);
    if (slot === undefined || id.sequence > slot.sequence) return this.#execute(request, session, responseBytesMax);
    if (id.sequence < slot.sequence) throw new KvError('requestIdExpired');
    if (slot.revision !== 0) return this.#replay(request, slot);
    if (id.attempt <= slot.attempt) throw new KvError('requestIdExpired');
    return this.#execute(request, session, responseBytesMax);
  }

  #replay(request: InternalRaftRequest, slot: Slot): Outcome {
    const { sessions, auth } = this.#options;
    const { op, authorizeOnApply: action } = kindOf(request)!;
    const denial = action && decide(auth, request.header ?? anonymous, action, request);
    if (denial !== undefined) throw new KvError(denial);
    if (slot.isDropped || slot.op !== op) throw new KvError('requestIdExpired');
    return { op: 'message', revision: slot.revision, encode: () => sessions.resultOf(slot) };
  }

  #execute(request: InternalRaftRequest, session: Session, responseBytesMax: number): Outcome | Unfinished {
    const before = this.#options.store.currentRevision;
    try {
      // Every member builds a result that can be stored, because a retry may reach any of them.
      const outcome = this.#inner.apply(request, Math.max(responseBytesMax, resultBytesMaxOf(session), 1));
      if (outcome.op === 'steps') return { op: 'steps', steps: this.#finish(outcome.steps, request, session, before) };
      return this.#applied(outcome, request, session, before);
    } catch (error) {
      throw this.#rejected(error, request, session);
    }
  }

  *#finish(steps: Steps<Outcome>, request: InternalRaftRequest, session: Session, before: number): Steps<Outcome> {
    try {
      return this.#applied(yield* steps, request, session, before);
    } catch (error) {
      throw this.#rejected(error, request, session);
    }
  }

  #applied(outcome: Outcome, request: InternalRaftRequest, session: Session, before: number): Outcome {
    const changesLease = request.leaseGrant !== undefined || request.leaseRevoke !== undefined;
    this.#record(request, session, changesLease || outcome.revision !== before ? outcome : undefined);
    return outcome;
  }

  #rejected(error: unknown, request: InternalRaftRequest, session: Session): unknown {
    // After authOldRevision, the member proposes the same attempt again.
    if (error instanceof KvError && error.code !== 'authOldRevision') this.#record(request, session, undefined);
    return error;
  }

  #record(request: InternalRaftRequest, session: Session, outcome: Outcome | undefined): void {
    const { sessions, entryIndex } = this.#options;
    sessions.record(session, request.requestId!, entryIndex(), kindOf(request)!.op, outcome);
  }
}

function usernameOf({ header }: InternalRaftRequest): string {
  return header?.username ?? '';
}
