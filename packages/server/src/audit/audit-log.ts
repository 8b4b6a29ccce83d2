/**
 * Tells who changed what: a line for each call that may change something, with its user, the
 * address it came from, the keys and the outcome, and one for each lease whose time was over. Each
 * member tells of the calls that it answered.
 */
import { type Clock, type Key, keyToBytes, type LeaseId } from '@quorate/base';
import { isRead } from '@quorate/client/internal';
import {
  type AnyMethod,
  type CompactionRequest,
  type DeleteRangeRequest,
  type DeleteRangeResponse,
  type LeaseRevokeRequest,
  methodsByPath,
  type PutRequest,
  Reader,
  type RequestOp,
  type ResponseHeader,
  type ResponseOp,
  services,
  type TxnRequest,
  type TxnResponse,
} from '@quorate/proto';
import type { Reply, ServerCall, ServiceMethod, UnaryHandler } from '@quorate/rpc';
import type { Access } from '../auth/access.ts';
import type { Runtime } from '../runtime.ts';
import type { StateMachine } from '../state/state-machine.ts';
import { type AuditRecord, auditLine, keysMax, subjectOf, subjectOfPut, subjectOfRejectedTxn } from './audit-line.ts';

export interface AuditOptions {
  readonly clock: Pick<Clock, 'wallMs'>;
  /** Takes a line with its end. */
  readonly write: (line: string) => void;
  /** Who calls, empty where nobody has to say it. May throw KvError. */
  readonly userOf: (call: ServerCall) => string;
  /** Throws KvError while there is none. */
  readonly state: () => Pick<StateMachine, 'leases' | 'store'>;
}

/** The member as the audit log sees it. */
interface AuditedCore {
  readonly runtime: Pick<Runtime, 'clock' | 'writeAudit'>;
  readonly access: Pick<Access, 'callerOf'>;
  /** Throws KvError while there is none. */
  readonly state: () => StateMachine;
}

export function auditLogOf({ runtime, access, state }: AuditedCore): AuditLog | undefined {
  const { clock, writeAudit: write } = runtime;
  if (write === undefined) return undefined;
  // Without users, a certificate still tells who it was.
  const userOf = (call: ServerCall): string => access.callerOf(call).username || (call.commonName ?? '');
  return new AuditLog({ clock, write, userOf, state });
}

type Answer = { readonly header?: ResponseHeader | undefined };
type Touched = Pick<AuditRecord, 'put' | 'deleted'>;

/** Of a lease that ended by itself, at most as much is read for its line. */
const changesBytesMax = 1024 * 1024;

export class AuditLog {
  readonly #options: AuditOptions;
  #ms = 0;
  #time = '';

  constructor(options: AuditOptions) {
    this.#options = options;
  }

  /** `methods`, of which those that change something are told of. */
  around(methods: readonly ServiceMethod[]): ServiceMethod[] {
    return methods.map((method) => {
      const facts = methodsByPath.get(method.path);
      if (method.kind !== 'unary' || facts === undefined || facts.effect === 'read') return method;
      const inner = method.handler as UnaryHandler<unknown, unknown>;
      const handler: UnaryHandler<unknown, unknown> = (request, call, reply) => {
        if (isRead(facts, request)) {
          inner(request, call, reply);
          return;
        }
        // Resolved on arrival: a password change or AuthDisable invalidates the caller's token.
        const audited = new AuditedReply(this, { method: facts, request, call, user: this.#userOf(call) }, reply);
        try {
          audited.keys = this.#keysOfLease(facts, request);
          inner(request, call, audited);
        } catch (error) {
          this.refused(audited, error);
          throw error;
        }
      };
      return { ...method, handler };
    });
  }

  /** The time of a lease was over, and its `keys` are gone with it. */
  expired(lease: LeaseId, keys: readonly Key[], revision: number): void {
    this.#tell(undefined, {
      method: 'lease expired',
      subject: subjectOf({ lease }),
      deleted: shown(keys),
      revision,
      result: 'OK',
    });
  }

  /** The keys that go with the lease that `request` ends; they are gone when it is answered. */
  #keysOfLease(method: AnyMethod, request: unknown): readonly Key[] {
    if (method !== services.lease.methods.leaseRevoke) return [];
    const { id } = request as LeaseRevokeRequest;
    const { leases } = this.#options.state();
    return leases.has(id) ? leases.attachedTo(id) : [];
  }

  /** A put is answered with nothing but the header, mostly. */
  putAnswered(call: AuditedCall, bytes: Buffer): void {
    const revision = revisionOf(bytes);
    this.#tell(call, { method: 'Put', subject: subjectOfPut(call.request as PutRequest), revision, result: 'OK' });
  }

  answered(call: AuditedCall, answer: Answer): void {
    const { method, request, keys } = call;
    this.#tell(call, {
      method: method.name,
      subject: subjectOf(request),
      ...(keys.length > 0 ? { deleted: shown(keys) } : this.#touched(method, request, answer)),
      revision: answer.header?.revision,
      result: 'OK',
    });
  }

  refused(call: AuditedCall, error: unknown): void {
    const { method, request } = call;
    const { compact, txn } = services.kv.methods;
    const result = error instanceof Error ? error.message : String(error);
    const subject = method === txn ? subjectOfRejectedTxn(request as TxnRequest) : subjectOf(request);
    // On a rejected compaction, `revision` is a deprecated alias of `compactRevision`.
    const revision = method === compact ? (request as CompactionRequest).revision : undefined;
    this.#tell(call, { method: method.name, subject, revision, result });
  }

  #tell(audited: AuditedCall | undefined, record: Omit<AuditRecord, 'ts' | 'user' | 'address'>): void {
    const { clock, write } = this.#options;
    const ms = Math.floor(clock.wallMs());
    if (ms !== this.#ms) [this.#ms, this.#time] = [ms, new Date(ms).toISOString()];
    const { method, subject, put, deleted, revision, result } = record;
    // A lagging member may learn of a token only while it handles the call.
    const user = audited === undefined ? '' : audited.user || this.#userOf(audited.call);
    const address = audited?.call.peer ?? '';
    write(auditLine({ ts: this.#time, method, user, address, subject, put, deleted, revision, result }));
  }

  #userOf(call: ServerCall): string {
    try {
      return this.#options.userOf(call);
    } catch {
      // Its token is not valid, which is the result of the call.
      return '';
    }
  }

  /** The keys that the request does not name by itself. */
  #touched(method: AnyMethod, request: unknown, answer: Answer): Touched {
    const changes: Changes = { put: [], deleted: [], hasRange: false };
    if (method === services.kv.methods.txn) addTxn(changes, request as TxnRequest, answer as TxnResponse);
    else if (method === services.kv.methods.deleteRange) {
      addDeleted(changes, request as DeleteRangeRequest, answer as DeleteRangeResponse);
    }
    return changes.hasRange ? this.#changesOf(answer.header!.revision) : changes;
  }

  #changesOf(revision: number): Touched {
    const limits = { rowsMax: keysMax + 1, sizeBytes: changesBytesMax };
    const { changes } = this.#options.state().store.changesOf(revision, 0, limits);
    const keys = (wanted: string): Buffer[] =>
      changes.filter(({ type }) => type === wanted).map(({ key }) => keyToBytes(key));
    return { put: keys('put'), deleted: keys('delete') };
  }
}

interface Changes {
  readonly put: Buffer[];
  readonly deleted: Buffer[];
  /** Whether a range was deleted, whose keys only the store knows. */
  hasRange: boolean;
}

function addTxn(changes: Changes, { success, failure }: TxnRequest, { succeeded, responses }: TxnResponse): void {
  for (const [i, op] of (succeeded ? success : failure).entries()) addOp(changes, op, responses[i]!);
}

function addOp(changes: Changes, op: RequestOp, done: ResponseOp): void {
  if (op.requestPut !== undefined) changes.put.push(op.requestPut.key);
  else if (op.requestDeleteRange !== undefined) addDeleted(changes, op.requestDeleteRange, done.responseDeleteRange!);
  else if (op.requestTxn !== undefined) addTxn(changes, op.requestTxn, done.responseTxn!);
}

function addDeleted(changes: Changes, { key, rangeEnd }: DeleteRangeRequest, { deleted }: DeleteRangeResponse): void {
  if (deleted === 0) return;
  if (rangeEnd.length === 0) changes.deleted.push(key);
  else changes.hasRange = true;
}

/** That of the header, which every response begins with. */
function revisionOf(response: Buffer): number {
  const reader = new Reader(response);
  reader.tag();
  reader.uint32();
  for (let tag = reader.tag(); tag !== revisionTag; tag = reader.tag()) reader.skip(tag);
  return reader.int64();
}

/** Of `ResponseHeader.revision`, a varint. */
const revisionTag = 3 << 3;

/** Those that a line shows, and one more, so that it says that there are more. */
function shown(keys: readonly Key[]): Buffer[] {
  return keys.slice(0, keysMax + 1).map(keyToBytes);
}

interface AuditedCall {
  readonly method: AnyMethod;
  readonly request: unknown;
  readonly call: ServerCall;
  /** The caller on arrival; empty if unknown. */
  readonly user: string;
  readonly keys: readonly Key[];
}

/** Hands the answer on, and tells of it. */
class AuditedReply implements Reply<unknown>, AuditedCall {
  readonly method: AnyMethod;
  readonly request: unknown;
  readonly call: ServerCall;
  readonly user: string;
  keys: readonly Key[] = [];
  readonly #log: AuditLog;
  readonly #reply: Reply<unknown>;

  constructor(log: AuditLog, { method, request, call, user }: Omit<AuditedCall, 'keys'>, reply: Reply<unknown>) {
    this.method = method;
    this.request = request;
    this.call = call;
    this.user = user;
    this.#log = log;
    this.#reply = reply;
  }

  get takesMessages(): boolean {
    return this.#reply.takesMessages === true;
  }

  ok(response: unknown): void {
    this.#log.answered(this, response as Answer);
    this.#reply.ok(response);
  }

  encoded(bytes: Buffer): void {
    if (this.method === services.kv.methods.put) this.#log.putAnswered(this, bytes);
    else this.#log.answered(this, this.method.response.decode(bytes) as Answer);
    this.#reply.encoded(bytes);
  }

  pieces(pieces: readonly Buffer[]): void {
    this.#log.answered(this, this.method.response.decode(Buffer.concat(pieces)) as Answer);
    this.#reply.pieces(pieces);
  }

  fail(error: unknown): void {
    this.#log.refused(this, error);
    this.#reply.fail(error);
  }
}
