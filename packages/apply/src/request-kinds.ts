/**
 * Declares the properties of each replicated request kind: which alarms block it, its apply-time
 * permission check, its metric label and its minimum version. Adding a field to InternalRaftRequest
 * without an entry here is a compile error.
 */
import type { InternalRaftRequest } from '@quorate/proto';
import { leaseGrantCost, putCost, txnCost } from '@quorate/quota';

/** A gated feature: its display name and the first kvd version that supports it. */
export interface FeatureInfo {
  readonly name: string;
  readonly since: string;
}

export interface RequestKind {
  /** The `op` label in `etcd_server_apply_duration_seconds`, as in etcd. */
  readonly op: string;
  /**
   * Whether the request reads or changes keys or leases, and is rejected during a CORRUPT alarm.
   */
  readonly touchesData: boolean;
  /**
   * Returns the number of bytes that the request may add, for the quota check. Requests with a
   * nonzero cost are rejected during a NOSPACE alarm.
   */
  readonly cost: (request: InternalRaftRequest) => number;
  /**
   * The action to authorize again at apply time, because the user may have lost a permission since
   * the request arrived.
   */
  readonly authorizeOnApply: 'propose' | 'administer' | undefined;
  /** The feature that all members must support before this request can be proposed. */
  readonly requires: FeatureInfo | undefined;
}

type Cost = RequestKind['cost'];
const free: Cost = () => 0;

/** Declares a request that accesses keys or leases. */
function data(op: string, cost: Cost, fields: Partial<RequestKind> = {}): RequestKind {
  return { op, cost, touchesData: true, authorizeOnApply: 'propose', requires: undefined, ...fields };
}

/** Declares a cluster management request, which members issue themselves. */
function cluster(op: string): RequestKind {
  return { op, touchesData: false, cost: free, authorizeOnApply: undefined, requires: undefined };
}

/** Declares a request that changes users or roles. */
function account(op: string): RequestKind {
  return { ...cluster(op), authorizeOnApply: 'administer' };
}

/**
 * For requests that depend on no key permission. As in etcd, they are authorized only on arrival.
 */
const checkedOnce = { authorizeOnApply: undefined };

/** All request kinds. Lookup is linear, so the most frequent come first. */
const kinds = {
  put: data('Put', ({ put }) => putCost(put!)),
  txn: data('Txn', ({ txn }) => txnCost(txn!)),
  deleteRange: data('DeleteRange', free),
  leaseGrant: data('LeaseGrant', () => leaseGrantCost, checkedOnce),
  leaseRevoke: data('LeaseRevoke', free),
  leaseCheckpoint: cluster('LeaseCheckpoint'),
  compaction: data('Compaction', free, checkedOnce),
  range: data('Range', free),
  alarm: cluster('Alarm'),
  memberAttributesSet: cluster('ClusterMemberAttrSet'),
  clusterVersionSet: cluster('ClusterVersionSet'),
  downgradeInfoSet: cluster('DowngradeInfoSet'),
  sessionOpen: cluster('SessionOpen'),
  sessionExpiry: cluster('SessionExpiry'),
  authenticate: cluster('Authenticate'),
  authEnable: account('AuthEnable'),
  authDisable: account('AuthDisable'),
  authUserAdd: account('AuthUserAdd'),
  authUserDelete: account('AuthUserDelete'),
  authUserChangePassword: account('AuthUserChangePassword'),
  authUserGrantRole: account('AuthUserGrantRole'),
  authUserRevokeRole: account('AuthUserRevokeRole'),
  authRoleAdd: account('AuthRoleAdd'),
  authRoleDelete: account('AuthRoleDelete'),
  authRoleGrantPermission: account('AuthRoleGrantPermission'),
  authRoleRevokePermission: account('AuthRoleRevokePermission'),
} satisfies Record<Exclude<keyof InternalRaftRequest, 'header' | 'requestId'>, RequestKind>;

const rows = Object.entries(kinds) as readonly (readonly [keyof typeof kinds, RequestKind])[];

/** The features required by any request kind. */
export const requestFeatures: readonly FeatureInfo[] = [...new Set(rows.flatMap(([, { requires }]) => requires ?? []))];

/** Returns the kind of a request, or undefined if it has no known field. */
export function kindOf(request: InternalRaftRequest): RequestKind | undefined {
  for (const [field, kind] of rows) if (request[field] !== undefined) return kind;
  return undefined;
}

/** See {@link RequestKind.cost}. */
export function costOf(request: InternalRaftRequest): number {
  return kindOf(request)?.cost(request) ?? 0;
}
