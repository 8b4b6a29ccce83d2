/** Explains the member's errors. The gateway identifies an error only by etcd's message, here without `etcdserver: `. */

const loginEnded = 'you are no longer logged in';

/** Errors that only a new login resolves. */
export const loginErrors: ReadonlyMap<string, string> = new Map([
  ['invalid auth token', loginEnded],
  ['revision of auth store is old', loginEnded],
  ['user name is empty', 'you are not logged in'],
]);

const timedOut = 'the cluster did not respond in time';

const otherErrors: ReadonlyMap<string, string> = new Map([
  ['user name already exists', 'a user with this name already exists'],
  ['user name not found', 'the user does not exist'],
  ['role name already exists', 'a role with this name already exists'],
  ['role name not found', 'the role does not exist'],
  ['role is not granted to the user', 'the user does not have this role'],
  ['permission is not granted to the role', 'the role does not have this permission'],
  ['requested lease not found', 'the lease has expired or been revoked'],
  ['member not found', 'the cluster has no such member'],
  ['member ID already exist', 'the cluster already has this member'],
  ['Peer URLs already exists', 'a member already has this peer URL'],
  ['too many learner members in cluster', 'the cluster has as many learners as it allows; promote or remove one'],
  ['can only promote a learner member', 'the member already votes'],
  ['not leader', 'this member is not the leader'],
  ['mvcc: required revision has been compacted', 'the history at that revision has been compacted'],
  ['mvcc: required revision is a future revision', 'this member has not reached that revision'],
  ['mvcc: database space exceeded', 'the store is full; the Cluster view shows how to free space'],
  ['request is too large', 'the request is larger than --max-request-bytes allows'],
  ['key is not provided', 'the key must not be empty'],
  ['invalid auth management', 'the root user and its root role must stay while authentication is enabled'],
  ['root user does not exist', 'there is no user named root; add it, and grant it the root role'],
  ['root user does not have root role', 'the root user needs the root role; grant it first'],
  ['authentication failed, invalid user ID or password', 'the user name or the password is wrong'],
  ['given member URLs are invalid', 'the peer URL must have the form http://host:port or https://host:port'],
  ['can only promote a learner member which is in sync with leader', 'the learner has not caught up with the leader'],
  ['re-configuration failed due to not enough started members', 'too few members would be running for a quorum'],
  ['unhealthy cluster', 'the change could cost the quorum, because a member is down or has only just connected'],
  ['rpc not supported for learner', 'this member is a learner; use the dashboard of a voting member'],
  ['no leader', 'the cluster has no leader'],
  ['context deadline exceeded', timedOut],
  ['request timed out', timedOut],
]);

/** Returns a clause for the user. A message that needs no explanation stays as it is. */
export function explanationOf(reason: string): string {
  return loginErrors.get(reason) ?? otherErrors.get(reason) ?? reason;
}
