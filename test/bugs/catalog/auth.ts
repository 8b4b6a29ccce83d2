/** Bugs in authentication and authorization: keys can be read or written without permission. */
import { type Bug, bugsIn } from '../bug.ts';

const decideTest = 'packages/auth/src/decide.test.ts';
const rightsTest = 'packages/auth/src/rights.test.ts';
const storeTest = 'packages/auth/src/auth-store.test.ts';
const tokensTest = 'packages/server/src/auth/tokens.test.ts';
const usersTest = 'packages/sim/src/auth.test.ts';

export const auth: readonly Bug[] = [
  ...bugsIn('packages/auth/src/decide.ts', decideTest, [
    {
      id: 'nested-transaction-unchecked',
      violates: 'safety',
      like: 'etcd, CVE-2026-33343',
      fault: 'Operations in a nested transaction skip the permission check.',
      from: 'return requestTxn === undefined ? undefined : this.txn(requestTxn);',
      to: 'return undefined;',
    },
    {
      id: 'other-branch-unchecked',
      fault: 'Operations in the failure branch skip the permission check.',
      from: 'return this.ops(success) ?? this.ops(failure);',
      to: 'return this.ops(success);',
    },
    {
      id: 'condition-unchecked',
      fault: 'Transaction comparisons leak the values of keys that the caller cannot read.',
      from: 'for (const range of compare) {',
      to: 'for (const range of compare.slice(compare.length)) {',
    },
    {
      id: 'previous-value-unchecked',
      fault: 'A put returns the previous value to a caller without read permission.',
      from: "(prevKv ? this.key('read', key) : undefined)",
      to: 'undefined',
    },
    {
      id: 'lease-of-others',
      fault: 'A caller can attach a key to a lease without write permission for the other keys of that lease.',
      from: '(lease === noLease ? undefined : this.attach(lease)) ??',
      to: '',
    },
    {
      id: 'old-auth-revision',
      fault: 'A request authorized at an old auth revision is still accepted.',
      from: "if (caller.authRevision < auth.revision) return 'authOldRevision';",
      to: '',
    },
  ]),
  ...bugsIn('packages/auth/src/rights.ts', rightsTest, [
    {
      id: 'end-of-range-unchecked',
      fault: 'Permission for one key grants access to all later keys.',
      from: '(end !== openEnd && end <= last)',
      to: 'end !== openEnd',
    },
    {
      id: 'open-end-unchecked',
      fault: 'An open-ended range is allowed for any user who can read its first key.',
      from: 'end !== openEnd && ',
      to: '',
    },
  ]),
  ...bugsIn('packages/auth/src/auth-store.ts', storeTest, [
    {
      id: 'auth-revision-not-stored',
      fault: 'After a restart, a member rejects entries that the other members apply.',
      like: 'etcd 11651',
      from: 'this.#backend.put(buckets.auth, revisionKey, bytes);',
      to: '',
    },
    {
      id: 'stale-permission-cache',
      fault: 'A user keeps revoked permissions until the member restarts.',
      like: 'etcd 14571',
      from: 'this.#rights.clear();',
      to: '',
    },
  ]),
  ...bugsIn('packages/auth/src/changes.ts', storeTest, [
    {
      id: 'deleted-role-inherited',
      fault: 'Users of a deleted role inherit a new role with the same name.',
      from: 'users: new Map(holders.map(([name, user]) => [name, withoutRole(user, role)])),',
      to: 'users: new Map(holders.slice(holders.length).map(([name, user]) => [name, withoutRole(user, role)])),',
    },
    {
      id: 'token-outlives-password',
      fault: 'Tokens remain valid after a password change.',
      from: 'password }), logsOut: name };',
      to: 'password }) };',
      test: usersTest,
    },
  ]),
  ...bugsIn('packages/server/src/auth/tokens.ts', tokensTest, [
    {
      id: 'signed-token-outlives-password',
      fault: 'A signed token issued before the last password change is accepted.',
      from: 'if (revision < Math.max(this.#oldest, this.#oldestOf.get(username) ?? 0)) return;',
      to: '',
    },
    {
      id: 'signed-token-never-expires',
      fault: 'A signed token never expires once it has been verified.',
      from: 'verified !== undefined && this.#wallMs < verified.endsAtMs ? ',
      to: 'verified !== undefined ? ',
    },
  ]),
  ...bugsIn('packages/server/src/watches/watch-server.ts', usersTest, [
    {
      id: 'watch-outlives-permission',
      fault: 'A watch continues after its user loses read permission for its keys.',
      from: 'if (denial !== undefined) this.#end(watcher, reasonOf(new KvError(denial)));',
      to: '',
    },
  ]),
  {
    id: 'deleted-user-returns',
    violates: 'safety',
    like: 'etcd 14571',
    fault: 'A deleted user or role returns on a member that restarts or installs a snapshot.',
    file: 'packages/auth/src/auth-store.ts',
    from: 'this.#backend.remove(bucket, key);',
    to: '',
  },
];
