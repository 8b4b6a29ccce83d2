/**
 * The writes of a member, each one transaction that does nothing when the store is not as the
 * member saw it. All may be repeated after an unknown outcome. Pure.
 */
import { compare, op } from '@quorate/client';
import type { RequestOp, TxnRequest } from '@quorate/proto';
import type { GroupKeys } from './keys.ts';
import type { ActiveRecord, KnownRecord, LastRecord, MemberRecord } from './records.ts';
import type { GroupView } from './view.ts';

type Txn = Pick<TxnRequest, 'compare' | 'success' | 'failure'>;

/** The member that writes. */
export interface Author {
  readonly keys: GroupKeys;
  readonly name: string;
  readonly lease: bigint;
}

/**
 * Takes a free role: while the member is there with this lease, and what it decided by is still so.
 * The answer's first part is what the program saved; of a refusal, who has the role.
 */
export function takeRole(
  { keys, name, lease }: Author,
  view: GroupView,
  slot: number,
  record: Omit<ActiveRecord, 'name'>,
): Txn {
  const last: Partial<LastRecord> = { name };
  return {
    compare: [
      compare.createRevision(keys.active(slot), '=', 0),
      compare.lease(keys.member(name), '=', lease),
      compare.modRevision(keys.settings, '=', view.settingsRevision),
      compare.modRevision(keys.last(slot), '=', view.slot(slot).lastRevision),
    ],
    success: [
      op.get(keys.state(slot)),
      op.put(keys.active(slot), JSON.stringify({ name, ...record }), { lease }),
      op.put(keys.last(slot), JSON.stringify(last)),
    ],
    failure: [op.get(keys.active(slot)), op.get(keys.state(slot))],
  };
}

/** Writes the record of a role that is held. */
export function writeRole({ keys, lease }: Author, { slot, token, ...record }: RoleRecord): Txn {
  const key = keys.active(slot);
  return {
    compare: [compare.createRevision(key, '=', token)],
    success: [op.put(key, JSON.stringify(record), { lease })],
    failure: [],
  };
}

/** Writes a held role's key as it is, which tells the others that its holder is there. */
export function touchRole({ keys }: Pick<Author, 'keys'>, { slot, token }: Pick<RoleRecord, 'slot' | 'token'>): Txn {
  const key = keys.active(slot);
  return {
    compare: [compare.createRevision(key, '=', token)],
    success: [op.put(key, '', { ignoreValue: true, ignoreLease: true })],
    failure: [],
  };
}

/** A member's records of itself. */
export interface OwnRecords {
  readonly member: MemberRecord;
  readonly known: KnownRecord;
}

/** A role that is held, as its key says. */
export type RoleRecord = ActiveRecord & { readonly slot: number; readonly token: number };

/** A role that is given up. */
export type ReleasedRole = LastRecord & { readonly slot: number; readonly token: number };

/** Gives a role up, and says in the same breath whether the member is still available. */
export function releaseRole(author: Author, role: ReleasedRole, records: OwnRecords): Txn {
  const own = putOwnRecords(author, records);
  const { compare, success } = endRole(author, role);
  return { compare, success: [...success, ...own], failure: own };
}

/**
 * Lets others have a role whose program has ended, also when its key was taken away before. Nothing
 * when somebody has taken it since, which writes the same record.
 */
export function endRole({ keys }: Pick<Author, 'keys'>, { slot, ...last }: ReleasedRole): Txn {
  return {
    compare: [compare.modRevision(keys.last(slot), '=', last.token)],
    success: [op.delete(keys.active(slot)), op.delete(keys.order(slot)), op.put(keys.last(slot), JSON.stringify(last))],
    failure: [],
  };
}

/**
 * Writes a member's records of itself, if its key is as it left it: `revision` 0 registers it. A
 * refusal contains the present owner of the key.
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
 * Leaves a group properly. The proof that the member can write is deleted too, so that no delayed
 * write can show it as present.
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
 * Binds a member and the role it holds to another lease, without losing either. A refusal contains
 * the lease that they are bound to.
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
