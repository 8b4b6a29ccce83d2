/**
 * The fields of all log messages as of `baselineVersion`. Extend this list only when that version
 * is raised: tests treat any field missing from it as newer.
 */
export const oldestLogFields: Readonly<Record<string, string>> = {
  'internalpb.RequestHeader': 'id username auth_revision proposer leader_term',
  'etcdserverpb.RangeRequest':
    'key range_end limit revision sort_order sort_target serializable keys_only count_only min_mod_revision max_mod_revision min_create_revision max_create_revision',
  'etcdserverpb.PutRequest': 'key value lease prev_kv ignore_value ignore_lease',
  'etcdserverpb.DeleteRangeRequest': 'key range_end prev_kv',
  'etcdserverpb.TxnRequest': 'compare success failure',
  'etcdserverpb.Compare': 'result target key range_end version create_revision mod_revision value lease',
  'etcdserverpb.RequestOp': 'request_range request_put request_delete_range request_txn',
  'etcdserverpb.CompactionRequest': 'revision physical',
  'etcdserverpb.LeaseGrantRequest': 'TTL ID',
  'etcdserverpb.LeaseRevokeRequest': 'ID',
  'etcdserverpb.AlarmRequest': 'action memberID alarm',
  'etcdserverpb.LeaseCheckpointRequest': 'checkpoints',
  'etcdserverpb.LeaseCheckpoint': 'ID remaining_TTL',
  'internalpb.Authentication': 'name simple_token',
  'etcdserverpb.AuthUserAddRequest': 'name password options hashedPassword',
  'authpb.UserAddOptions': 'no_password',
  'etcdserverpb.AuthUserDeleteRequest': 'name',
  'etcdserverpb.AuthUserChangePasswordRequest': 'name password hashedPassword',
  'etcdserverpb.AuthUserGrantRoleRequest': 'user role',
  'etcdserverpb.AuthUserRevokeRoleRequest': 'name role',
  'etcdserverpb.AuthRoleAddRequest': 'name',
  'etcdserverpb.AuthRoleDeleteRequest': 'role',
  'etcdserverpb.AuthRoleGrantPermissionRequest': 'name perm',
  'authpb.Permission': 'permType key range_end',
  'etcdserverpb.AuthRoleRevokePermissionRequest': 'role key range_end',
  'internalpb.ClusterVersionSet': 'version',
  'internalpb.MemberAttributesSet': 'member_id name client_urls incarnation local_reads',
  'internalpb.DowngradeInfoSet': 'enabled target_version',
  'internalpb.MemberRecord':
    'id name peer_urls client_urls is_learner is_promote proposer learners_max incarnation local_reads',
  'internalpb.RequestId': 'session secret slot sequence attempt is_over_quota',
  'internalpb.SessionRecord': 'username secret bytes_max',
  'internalpb.SessionExpiry': 'index',
};

/** The fields of InternalRaftRequest as of `baselineVersion`. */
export const oldestRequestFields: readonly string[] = [
  'header range put deleteRange txn compaction leaseGrant leaseRevoke alarm leaseCheckpoint authEnable',
  'authDisable authenticate authUserAdd authUserDelete authUserChangePassword authUserGrantRole',
  'authUserRevokeRole authRoleAdd authRoleDelete authRoleGrantPermission authRoleRevokePermission',
  'clusterVersionSet memberAttributesSet downgradeInfoSet sessionOpen sessionExpiry requestId',
].flatMap((line) => line.split(' '));
