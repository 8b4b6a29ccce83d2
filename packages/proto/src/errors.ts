/**
 * The errors that a member returns to clients, with their codes, gRPC statuses and messages. etcd
 * clients compare messages, so they must match etcd byte for byte. Domain code throws `new
 * KvError('compacted')`, the server converts it to a status, and clients map the message back to a
 * code with {@link kvErrorCodeOf}.
 *
 * Two statuses deliberately differ from etcd. It sends tooManyRequests and notEnoughStarted as
 * UNKNOWN, because its error map holds their client-side form, which has no status. Here they have
 * the status that etcd declares for them.
 */
import { brand } from '@quorate/base';
import { Status, type StatusCode } from './status.ts';

/**
 * Error messages by status. Mirrors etcd's api/v3rpc/rpctypes, followed by the errors that etcd
 * does not map. An error that etcd lacks needs its own entry with a new message.
 */
const texts = {
  INVALID_ARGUMENT: {
    emptyKey: 'etcdserver: key is not provided',
    keyNotFound: 'etcdserver: key not found',
    valueProvided: 'etcdserver: value is provided',
    leaseProvided: 'etcdserver: lease is provided',
    tooManyOps: 'etcdserver: too many operations in txn request',
    duplicateKey: 'etcdserver: duplicate key given in txn request',
    invalidClientApiVersion: 'etcdserver: invalid client api version',
    invalidSortOption: 'etcdserver: invalid sort option',
    memberBadUrls: 'etcdserver: given member URLs are invalid',
    requestTooLarge: 'etcdserver: request is too large',
    userEmpty: 'etcdserver: user name is empty',
    roleEmpty: 'etcdserver: role name is empty',
    authFailed: 'etcdserver: authentication failed, invalid user ID or password',
    permissionNotGiven: 'etcdserver: permission not given',
    invalidAuthManagement: 'etcdserver: invalid auth management',
    authOldRevision: 'etcdserver: revision of auth store is old',
    wrongDowngradeVersionFormat: 'etcdserver: wrong downgrade target version format',
    invalidDowngradeTargetVersion: 'etcdserver: invalid downgrade target version',
  },
  OUT_OF_RANGE: {
    compacted: 'etcdserver: mvcc: required revision has been compacted',
    futureRev: 'etcdserver: mvcc: required revision is a future revision',
    leaseTtlTooLarge: 'etcdserver: too large lease TTL',
  },
  RESOURCE_EXHAUSTED: {
    noSpace: 'etcdserver: mvcc: database space exceeded',
    tooManyRequests: 'etcdserver: too many requests',
  },
  NOT_FOUND: {
    leaseNotFound: 'etcdserver: requested lease not found',
    memberNotFound: 'etcdserver: member not found',
    // Same message as the gRPC health library.
    unknownHealthService: 'unknown service',
  },
  FAILED_PRECONDITION: {
    leaseExist: 'etcdserver: lease already exists',
    memberExist: 'etcdserver: member ID already exist',
    peerUrlExist: 'etcdserver: Peer URLs already exists',
    notEnoughStarted: 'etcdserver: re-configuration failed due to not enough started members',
    memberNotLearner: 'etcdserver: can only promote a learner member',
    learnerNotReady: 'etcdserver: can only promote a learner member which is in sync with leader',
    tooManyLearners: 'etcdserver: too many learner members in cluster',
    clusterIdMismatch: 'etcdserver: cluster ID mismatch',
    rootUserNotExist: 'etcdserver: root user does not exist',
    rootRoleNotExist: 'etcdserver: root user does not have root role',
    userAlreadyExist: 'etcdserver: user name already exists',
    userNotFound: 'etcdserver: user name not found',
    roleAlreadyExist: 'etcdserver: role name already exists',
    roleNotFound: 'etcdserver: role name not found',
    roleNotGranted: 'etcdserver: role is not granted to the user',
    permissionNotGranted: 'etcdserver: permission is not granted to the role',
    authNotEnabled: 'etcdserver: authentication is not enabled',
    notLeader: 'etcdserver: not leader',
    notCapable: 'etcdserver: not capable',
    learner: 'etcdserver: rpc not supported for learner',
    badLeaderTransferee: 'etcdserver: bad leader transferee',
    clusterVersionUnavailable: 'etcdserver: cluster version not found during downgrade',
    downgradeInProcess: 'etcdserver: cluster has a downgrade job in progress',
    noInflightDowngrade: 'etcdserver: no inflight downgrade job',
    // Only for writes with a request ID. The client handles it, and never passes it on.
    requestIdExpired: 'quorate: request ID expired',
  },
  PERMISSION_DENIED: {
    permissionDenied: 'etcdserver: permission denied',
  },
  UNAUTHENTICATED: {
    // Also returned for an expired token, so that clients authenticate again.
    invalidAuthToken: 'etcdserver: invalid auth token',
  },
  CANCELLED: {
    watchCanceled: 'etcdserver: watch canceled',
    requestCanceled: 'etcdserver: request canceled',
  },
  DEADLINE_EXCEEDED: {
    deadlineExceeded: 'etcdserver: context deadline exceeded',
  },
  UNAVAILABLE: {
    noLeader: 'etcdserver: no leader',
    leaderChanged: 'etcdserver: leader changed',
    stopped: 'etcdserver: server stopped',
    timeout: 'etcdserver: request timed out',
    timeoutLeaderFail: 'etcdserver: request timed out, possibly due to previous leader failure',
    timeoutConnectionLost: 'etcdserver: request timed out, possibly due to connection lost',
    timeoutWaitAppliedIndex: 'etcdserver: request timed out, waiting for the applied index took too long',
    unhealthy: 'etcdserver: unhealthy cluster',
  },
  DATA_LOSS: {
    corrupt: 'etcdserver: corrupt cluster',
  },
  // etcd sends these errors without a specific status.
  UNKNOWN: {
    requestCancelled: 'etcdserver: request cancelled',
    unknownMethod: 'etcdserver: unknown method',
    timeoutLeaderTransfer: 'etcdserver: request timed out, leader transfer took too long',
    proposalDropped: 'raft proposal dropped',
    notPrimaryLessor: 'not a primary lessor',
    noPasswordUser: 'auth: authentication failed, password was given for no password user',
    verifyOnlyKey: 'auth: token signing attempted with verify-only key',
    missingLeaderKey: '"leader" field must be provided',
    electionNoLeader: 'election: no leader',
    electionNotLeader: 'election: not leader',
  },
} as const;

type Texts = typeof texts;

/** Short names of etcd's errors, such as `compacted`. */
export type KvErrorCode = { [S in keyof Texts]: keyof Texts[S] }[keyof Texts];

/** The gRPC status and message of an error. */
export interface KvErrorSpec {
  readonly status: StatusCode;
  readonly message: string;
}

/** The status and exact message for each error code. */
export const kvErrors: Readonly<Record<KvErrorCode, KvErrorSpec>> = buildTable();

const codesByText: ReadonlyMap<string, KvErrorCode> = new Map(
  Object.entries(kvErrors).map(([code, spec]) => [spec.message, code as KvErrorCode]),
);

/** Precedes the explanation of a `noSpace` error that the disk caused, instead of the quota. */
const noSpacePrefix = `${kvErrors.noSpace.message}: `;

/** Returns whether a server's error message says that its disk is full. */
export function isDiskFullText(message: string): boolean {
  return message.startsWith(noSpacePrefix);
}

/** Returns the code for a server's error message, or undefined if it is not an etcd error. */
export function kvErrorCodeOf(message: string): KvErrorCode | undefined {
  return codesByText.get(message) ?? (isDiskFullText(message) ? 'noSpace' : undefined);
}

/**
 * An etcd error: the cluster rejected a request for the reason in `code`. It has no stack trace,
 * because a member may create thousands per second.
 */
export class KvError extends Error {
  static {
    brand(KvError, 'KvError');
  }

  readonly code: KvErrorCode;
  readonly status: StatusCode;

  constructor(code: KvErrorCode, options?: ErrorOptions) {
    const spec = kvErrors[code];
    const limit = Error.stackTraceLimit;
    // An assignment would throw under `node --frozen-intrinsics`.
    Reflect.set(Error, 'stackTraceLimit', 0);
    super(spec.message, options);
    Reflect.set(Error, 'stackTraceLimit', limit);
    this.name = 'KvError';
    this.code = code;
    this.status = spec.status;
  }
}

/** Values of `cancel_reason` in watch responses that do not correspond to an error code. */
export const watchCancelReasons = {
  emptyRange: 'mvcc: watcher range is empty',
  duplicateId: 'mvcc: duplicate watch ID provided on the WatchStream',
} as const;

function buildTable(): Readonly<Record<KvErrorCode, KvErrorSpec>> {
  const table: Record<string, KvErrorSpec> = {};
  for (const [name, group] of Object.entries(texts)) {
    const status = Status[name as keyof Texts];
    for (const [code, message] of Object.entries(group)) table[code] = { status, message };
  }
  return table as Record<KvErrorCode, KvErrorSpec>;
}
