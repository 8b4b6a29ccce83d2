/**
 * Builds a member's writes as transactions that have no effect if the group has changed in the
 * meantime. All are safe to retry after an unknown outcome. Pure.
 */
import { compare, op } from '@quorate/client';
import type { RequestOp, TxnRequest } from '@quorate/proto';
import type { GroupKeys } from './keys.ts';
import type { ActiveRecord, KnownRecord, LastRecord, MemberRecord } from './records.ts';
import type { GroupView } from './view.ts';

type Txn = Pick<TxnRequest, 'compare' | 'success' | 'failure'>;

/** The member that performs a write. */
export interface Author {
  readonly keys: GroupKeys;
  readonly name: string;
  readonly lease: bigint;
}

/**
 * Acquires a vacant role, provided that the member is still registered with this lease and its view
 * is current. The first two responses hold the saved state and its writer. On failure, the third
 * holds the current holder.
 */
export function takeRole(
  { keys, name, lease }: Author,
  view: GroupView,
  slot: number,
  record: Omit<ActiveRecord, 'name'>,
): Txn {
  const last: Partial<LastRecord> = { name };
  const getState = [op.get(keys.state(slot)), op.get(keys.writer(slot))];
  return {
    compare: [
      compare.createRevision(keys.active(slot), '=', 0),
      compare.lease(keys.member(name), '=', lease),
      compare.modRevision(keys.settings, '=', view.settingsRevision),
      compare.modRevision(keys.last(slot), '=', view.slot(slot).lastRevision),
    ],
    success: [
      ...getState,
      op.put(keys.active(slot), JSON.stringify({ name, ...record }), { lease }),
      op.put(keys.last(slot), JSON.stringify(last)),
    ],
    failure: [...getState, op.get(keys.active(slot))],
  };
}

/** Updates the record of a held role. It names no lease, because it may be applied after a TTL change. */
export function writeRole({ keys }: Pick<Author, 'keys'>, { slot, token, ...record }: RoleRecord): Txn {
  const key = keys.active(slot);
  return {
    compare: [compare.createRevision(key, '=', token)],
    success: [op.put(key, JSON.stringify(record), { ignoreLease: true })],
    failure: [],
  };
}

/** Rewrites a held role's key unchanged, which shows the standbys that its holder is alive. */
export function touchRole({ keys }: Pick<Author, 'keys'>, { slot, token }: Pick<RoleRecord, 'slot' | 'token'>): Txn {
  const key = keys.active(slot);
  return {
    compare: [compare.createRevision(key, '=', token)],
    success: [op.put(key, '', { ignoreValue: true, ignoreLease: true })],
    failure: [],
  };
}

/** The records that a member stores about itself. */
export interface OwnRecords {
  readonly member: MemberRecord;
  readonly known: KnownRecord;
}

/** A held role and its stored record. */
export type RoleRecord = ActiveRecord & { readonly slot: number; readonly token: number };

export type ReleasedRole = LastRecord & { readonly slot: number; readonly token: number };

/** Releases a role and atomically updates the member's availability. */
export function releaseRole(author: Author, role: ReleasedRole, records: OwnRecords): Txn {
  // A delayed attempt must not attach the member's key to a lease that it has left since.
  const isRegistered = compare.lease(author.keys.member(author.name), '=', author.lease);
  const own = op.txn({ compare: [isRegistered], success: putOwnRecords(author, records) });
  const end = endRole(author, role);
  return { compare: end.compare, success: [...end.success, own], failure: [own] };
}

/**
 * Marks a role as released, even if its key is already gone. Has no effect if another member has
 * acquired the role since, because that rewrites the `last` key.
 */
export function endRole({ keys }: Pick<Author, 'keys'>, { slot, ...last }: ReleasedRole): Txn {
  return {
    compare: [compare.modRevision(keys.last(slot), '=', last.token)],
    success: [op.delete(keys.active(slot)), op.delete(keys.order(slot)), op.put(keys.last(slot), JSON.stringify(last))],
    failure: [],
  };
}

/**
 * Writes a member's records if its key is still at `revision`; 0 registers the member. On failure,
 * the response holds the current key.
 */
export function writeOwnRecords(author: Author, revision: number, records: OwnRecords): Txn {
  const key = author.keys.member(author.name);
  return {
    compare: [compare.modRevision(key, '=', revision)],
    success: putOwnRecords(author, records),
    failure: [op.get(key)],
  };
}

/**
 * Leaves a group gracefully. Also deletes the heartbeat key, so that a delayed write cannot make
 * the member appear present.
 */
export function leaveGroup({ keys, name, lease }: Author, known: KnownRecord): Txn {
  const put = op.put(keys.known(name), JSON.stringify(known));
  return {
    compare: [compare.lease(keys.member(name), '=', lease)],
    success: [put, op.delete(keys.member(name)), op.delete(keys.writes(name))],
    failure: [],
  };
}

/**
 * Atomically moves a member and its role to another lease. On failure, the response shows the lease
 * that they are attached to.
 */
export function changeLease(
  { keys, name, lease }: Author,
  records: OwnRecords,
  role: RoleRecord | undefined,
  next: bigint,
): Txn {
  const member = compare.lease(keys.member(name), '=', lease);
  const put = op.put(keys.member(name), JSON.stringify(records.member), { lease: next });
  const failure = [op.get(keys.member(name))];
  if (role === undefined) return { compare: [member], success: [put], failure };
  const { slot, token, ...record } = role;
  const key = keys.active(slot);
  return {
    compare: [member, compare.createRevision(key, '=', token)],
    success: [put, op.put(key, JSON.stringify(record), { lease: next })],
    failure,
  };
}

function putOwnRecords({ keys, name, lease }: Author, { member, known }: OwnRecords): RequestOp[] {
  return [
    op.put(keys.member(name), JSON.stringify(member), { lease }),
    op.put(keys.known(name), JSON.stringify(known)),
  ];
}
