/** Faults of users and permissions: keys that can be read or written without the right to it. */
import { faultsIn, type Mutant } from './mutant.ts';

const decideTest = 'packages/auth/src/decide.test.ts';
const rightsTest = 'packages/auth/src/rights.test.ts';
const storeTest = 'packages/auth/src/auth-store.test.ts';
const tokensTest = 'packages/server/src/auth/tokens.test.ts';
const usersTest = 'packages/sim/src/auth.test.ts';

export const auth: readonly Mutant[] = [
  ...faultsIn('packages/auth/src/decide.ts', decideTest, [
    {
      id: 'nested-transaction-unchecked',
      fault: 'Operations of a nested transaction need no permission.',
      from: 'return requestTxn === undefined ? undefined : this.txn(requestTxn);',
      to: 'return undefined;',
    },
    {
      id: 'other-branch-unchecked',
      fault: 'Operations that run when the conditions do not hold need no permission.',
      from: 'return this.ops(success) ?? this.ops(failure);',
      to: 'return this.ops(success);',
    },
    {
      id: 'condition-unchecked',
      fault: 'Conditions of transactions tell the values of keys that their caller may not read.',
      from: 'for (const range of compare) {',
      to: 'for (const range of compare.slice(compare.length)) {',
    },
    {
      id: 'previous-value-unchecked',
      fault: 'A put gives its caller the former value, which it may not read.',
      from: "(prevKv ? this.key('read', key) : undefined)",
      to: 'undefined',
    },
    {
      id: 'lease-of-others',
      fault: 'A key may be bound to a lease whose other keys its caller may not write, and cannot be deleted with it.',
      from: "(lease === noLease ? undefined : this.lease('write', lease)) ??",
      to: '',
    },
    {
      id: 'old-auth-revision',
      fault: 'What was decided before users changed still holds.',
      from: "if (caller.authRevision < auth.revision) return 'authOldRevision';",
      to: '',
    },
  ]),
  ...faultsIn('packages/auth/src/rights.ts', rightsTest, [
    {
      id: 'end-of-range-unchecked',
      fault: 'The right to a key is one to all behind it.',
      from: '(end !== openEnd && end <= last)',
      to: 'end !== openEnd',
    },
    {
      id: 'open-end-unchecked',
      fault: 'A range without an end is allowed to who may read its first key.',
      from: 'end !== openEnd && ',
      to: '',
    },
  ]),
  ...faultsIn('packages/auth/src/auth-store.ts', storeTest, [
    {
      id: 'auth-revision-not-stored',
      fault: 'After a restart a member refuses entries that the others carry out.',
      like: 'etcd 11651',
      from: 'this.#backend.put(buckets.auth, revisionKey, bytes);',
      to: '',
    },
    {
      id: 'permissions-remembered',
      fault: 'A user keeps permissions that were taken away until the member is started again.',
      like: 'etcd 14571',
      from: 'this.#rights.clear();',
      to: '',
    },
  ]),
  ...faultsIn('packages/auth/src/changes.ts', storeTest, [
    {
      id: 'deleted-role-inherited',
      fault: 'Users of a deleted role have the next one of its name.',
      from: 'users: new Map(holders.map(([name, user]) => [name, withoutRole(user, role)])),',
      to: 'users: new Map(holders.slice(holders.length).map(([name, user]) => [name, withoutRole(user, role)])),',
    },
    {
      id: 'token-outlives-password',
      fault: 'Tokens are good after the password was changed.',
      from: 'password }), logsOut: name };',
      to: 'password }) };',
      test: usersTest,
    },
  ]),
  ...faultsIn('packages/server/src/auth/tokens.ts', tokensTest, [
    {
      id: 'signed-token-outlives-password',
      fault: 'A signed token is accepted that is older than the last change of its user’s password.',
      from: 'if (revision < Math.max(this.#oldest, this.#oldestOf.get(username) ?? 0)) return;',
      to: '',
    },
    {
      id: 'signed-token-never-ends',
      fault: 'A signed token that was verified once is good for ever.',
      from: 'verified !== undefined && this.#wallMs < verified.endsAtMs ? ',
      to: 'verified !== undefined ? ',
    },
  ]),
  ...faultsIn('packages/server/src/services/watch-server.ts', usersTest, [
    {
      id: 'watch-outlives-permission',
      fault: 'A watch goes on although its user lost the right to read its keys.',
      from: 'if (refusal !== undefined) this.#end(watcher, reasonOf(new KvError(refusal)));',
      to: '',
    },
  ]),
];
