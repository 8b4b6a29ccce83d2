/**
 * Authorizes requests by user, action and key range. The check runs when a request arrives and
 * again on every member when it is applied, so it depends only on its arguments. The rules match
 * etcd 3.7 (server/auth/store.go, server/etcdserver/apply/auth.go).
 */
import { type Key, type LeaseId, noLease, unreachable } from '@quorate/base';
import {
  type AnyMethod,
  type DeleteRangeRequest,
  emptyBytes,
  InternalRaftRequest,
  type KvErrorCode,
  methodsByPath,
  type PutRequest,
  type RequestOp,
  type TxnRequest,
} from '@quorate/proto';
import type { KeySet, Rights } from './rights.ts';

/** The identity behind a request, with the same fields as a log entry header. */
export interface Caller {
  /** User name, or empty for an anonymous caller. */
  readonly username: string;
  /**
   * Auth revision at which the caller was authenticated, or 0 if anonymous. Authentication at an
   * older revision than the current one is stale.
   */
  readonly authRevision: number;
}

/** A caller without credentials. */
export const anonymous: Caller = { username: '', authRevision: 0 };

/** The state needed for authorization: users, roles and the keys attached to leases. */
export interface AuthView {
  readonly enabled: boolean;
  /** The auth revision, which increases when users or roles change. */
  readonly revision: number;
  /** Returns a user's merged permissions, or undefined if the user does not exist. */
  rightsOf(user: string): Rights | undefined;
  /** Returns the keys attached to a lease, or none if the lease does not exist. */
  keysOf(lease: LeaseId): Iterable<Key>;
}

/** A key range as it appears in requests. */
export interface KeyRange {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}

/** Actions that need a permission, each with its subject. */
export interface Subjects {
  /** Proposing a request to the log. The required permission depends on the request type. */
  readonly propose: InternalRaftRequest;
  /** Reading or watching keys. */
  readonly range: KeyRange;
  readonly txn: TxnRequest;
  /** Revoking or renewing a lease, which requires write permission on all its keys. */
  readonly changeLease: LeaseId;
  /** Seeing the names of the given keys. */
  readonly readKeys: readonly Buffer[];
  /** Listing leases. As in etcd, this requires read permission on all their keys. */
  readonly readLeases: readonly LeaseId[];
  /** Reading a user's roles, which is allowed for root and for that user. */
  readonly readUser: string;
  /** Reading a role's permissions, which is allowed for root and for users with that role. */
  readonly readRole: string;
  /** Allowed without authentication, but not with an invalid token. */
  readonly unguarded: undefined;
  /** Allowed for any authenticated user. */
  readonly anything: undefined;
  /** Allowed for root only: managing users, roles and members, maintenance and compaction. */
  readonly administer: undefined;
}

export type Action = keyof Subjects;

const methods = [...methodsByPath.values()];

/** Maps each log entry field to the RPC method whose request it holds. */
const proposers = InternalRaftRequest.fields.flatMap(({ property, message }) => {
  const method = methods.find(({ request }) => request === message?.());
  return method === undefined ? [] : [[property as keyof InternalRaftRequest, method] as const];
});

/** Permissions required on a request's keys, by the method's `access` value. */
const keyRights: Readonly<Partial<Record<AnyMethod['access'], readonly Right[]>>> = {
  readers: ['read'],
  writers: ['write'],
  readersAndWriters: ['read', 'write'],
};

type Right = 'read' | 'write';

/** Returns the error code if `caller` may not perform the action, or undefined if it is allowed. */
export function decide<A extends Action>(
  auth: AuthView,
  caller: Caller,
  action: A,
  subject: Subjects[A],
): KvErrorCode | undefined {
  if (!auth.enabled) return undefined;
  return new Decision(auth, caller).on(action, subject);
}

/** A single authorization check, which looks up the caller's permissions once. */
class Decision {
  private readonly auth: AuthView;
  private readonly caller: Caller;
  /** The leases that passed the check of an earlier put in the transaction. */
  private attachable: Set<LeaseId> | undefined = undefined;
  private readonly rights: Rights | undefined;

  constructor(auth: AuthView, caller: Caller) {
    this.auth = auth;
    this.caller = caller;
    this.rights = auth.rightsOf(caller.username);
  }

  on(action: Action, subject: Subjects[Action]): KvErrorCode | undefined {
    switch (action) {
      case 'propose':
        return this.proposal(subject as InternalRaftRequest);
      case 'range':
        return this.range('read', subject as KeyRange);
      case 'txn':
        return this.txn(subject as TxnRequest);
      case 'changeLease':
        return this.lease('write', subject as LeaseId);
      case 'readKeys':
        return this.names(subject as readonly Buffer[]);
      case 'readLeases':
        return this.leases(subject as readonly LeaseId[]);
      case 'readUser':
        return this.caller.username === subject ? undefined : this.root();
      case 'readRole':
        return this.rights?.roles.includes(subject as string) === true ? undefined : this.root();
      case 'unguarded':
        return undefined;
      case 'anything':
        return this.authenticated();
      case 'administer':
        return this.root();
      default:
        return unreachable(action);
    }
  }

  private proposal(request: InternalRaftRequest): KvErrorCode | undefined {
    const { put, txn, deleteRange, leaseRevoke } = request;
    if (put !== undefined) return this.put(put);
    if (txn !== undefined) return this.txn(txn);
    if (deleteRange !== undefined) return this.deleteRange(deleteRange);
    if (leaseRevoke !== undefined) return this.lease('write', leaseRevoke.id);
    const [field, method] = proposers.find(([field]) => request[field] !== undefined) ?? [];
    return field === undefined ? this.root() : this.declared(method!, request[field] as Partial<KeyRange>);
  }

  /**
   * Applies the access rule that proto/methods.json declares for a method without special rules.
   */
  private declared({ access }: AnyMethod, { key, rangeEnd = emptyBytes }: Partial<KeyRange>): KvErrorCode | undefined {
    if (access === 'users') return this.authenticated();
    const rights = keyRights[access];
    if (key === undefined || rights === undefined) return this.root();
    for (const right of rights) {
      const denial = this.range(right, { key, rangeEnd });
      if (denial !== undefined) return denial;
    }
    return undefined;
  }

  private authenticated(): KvErrorCode | undefined {
    return this.caller.username === '' ? 'userEmpty' : undefined;
  }

  private root(): KvErrorCode | undefined {
    if (this.caller.username === '') return 'userEmpty';
    if (this.rights === undefined) return 'userNotFound';
    return this.rights.isRoot ? undefined : 'permissionDenied';
  }

  private range(right: Right, { key, rangeEnd }: KeyRange): KvErrorCode | undefined {
    if (this.hasFullAccess(right)) return undefined;
    return this.keys(right, key.toString('latin1'), rangeEnd.toString('latin1'));
  }

  private key(right: Right, key: Buffer): KvErrorCode | undefined {
    return this.hasFullAccess(right) ? undefined : this.keys(right, key.toString('latin1'), '');
  }

  /**
   * Returns whether the caller has access to all keys. This fast path avoids converting keys to
   * strings, which costs more than the rest of the check.
   */
  private hasFullAccess(right: Right): boolean {
    const { auth, caller, rights } = this;
    if (rights === undefined || caller.authRevision < auth.revision) return false;
    return rights.isRoot || rights[right].isEverything;
  }

  /** Checks a key range for a caller that did not pass the fast path. */
  private keys(right: Right, start: Key, end: Key): KvErrorCode | undefined {
    const { auth, caller, rights } = this;
    if (caller.authRevision === 0) return 'userEmpty';
    if (caller.authRevision < auth.revision) return 'authOldRevision';
    if (rights === undefined) return 'permissionDenied';
    const granted: KeySet = rights[right];
    return granted.covers(start, end) ? undefined : 'permissionDenied';
  }

  /**
   * Attaching a key requires permission to revoke the lease, because revoking it deletes the key.
   */
  private put({ key, lease, prevKv }: PutRequest): KvErrorCode | undefined {
    return (
      this.key('write', key) ??
      (lease === noLease ? undefined : this.attach(lease)) ??
      (prevKv ? this.key('read', key) : undefined)
    );
  }

  /** Checks each lease once, because a transaction may attach thousands of keys to one that has thousands. */
  private attach(lease: LeaseId): KvErrorCode | undefined {
    if (this.attachable?.has(lease)) return undefined;
    const denial = this.lease('write', lease);
    if (denial === undefined) this.attachable?.add(lease);
    return denial;
  }

  private deleteRange(request: DeleteRangeRequest): KvErrorCode | undefined {
    return this.range('write', request) ?? (request.prevKv ? this.range('read', request) : undefined);
  }

  private lease(right: Right, lease: LeaseId): KvErrorCode | undefined {
    if (this.rights?.isRoot === true) return undefined;
    if (this.caller.username === '') return 'userEmpty';
    for (const key of this.auth.keysOf(lease)) {
      const denial = this.keys(right, key, '');
      if (denial !== undefined) return denial;
    }
    return undefined;
  }

  private leases(leases: readonly LeaseId[]): KvErrorCode | undefined {
    for (const lease of leases) {
      const denial = this.lease('read', lease);
      if (denial !== undefined) return denial;
    }
    return this.authenticated();
  }

  private names(keys: readonly Buffer[]): KvErrorCode | undefined {
    for (const key of keys) {
      const denial = this.key('read', key);
      if (denial !== undefined) return denial;
    }
    return this.authenticated();
  }

  /** Checks both branches regardless of which is taken, so that a denial does not leak values. */
  private txn({ compare, success, failure }: TxnRequest): KvErrorCode | undefined {
    if (success.length + failure.length > 1) this.attachable ??= new Set();
    for (const range of compare) {
      const denial = this.range('read', range);
      if (denial !== undefined) return denial;
    }
    return this.ops(success) ?? this.ops(failure);
  }

  private ops(ops: readonly RequestOp[]): KvErrorCode | undefined {
    for (const op of ops) {
      const denial = this.op(op);
      if (denial !== undefined) return denial;
    }
    return undefined;
  }

  private op({ requestRange, requestPut, requestDeleteRange, requestTxn }: RequestOp): KvErrorCode | undefined {
    if (requestRange !== undefined) return this.range('read', requestRange);
    if (requestPut !== undefined) return this.put(requestPut);
    if (requestDeleteRange !== undefined) return this.deleteRange(requestDeleteRange);
    return requestTxn === undefined ? undefined : this.txn(requestTxn);
  }
}
