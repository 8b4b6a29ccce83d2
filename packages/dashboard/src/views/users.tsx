/** The view of users, roles and their permissions. */
import type { VNode } from 'preact';
import { call, isDenied } from '../api/gateway.ts';
import { ActionButton } from '../components/action.tsx';
import { useLiveRequest } from '../components/hooks.ts';
import { Loaded, Section, Table, Tag } from '../components/layout.tsx';
import { Key, Text } from '../components/text.tsx';
import { type Permission, rangeOf } from './permissions.ts';
import {
  addRole,
  addUser,
  changePassword,
  deleteRole,
  deleteUser,
  disableAuth,
  enableAuth,
  grantKeys,
  grantRole,
  revokeKeys,
  revokeRole,
} from './user-actions.tsx';

interface Named {
  readonly name: string;
}

interface Found {
  readonly isOn: boolean;
  readonly users: readonly (Named & { readonly roles: readonly string[] })[];
  readonly roles: readonly (Named & { readonly permissions: readonly Permission[] })[];
}

export function UsersView(): VNode {
  const found = useLiveRequest(find, [], 10_000);
  if (isDenied(found.error)) return <p class="empty">Viewing users and roles requires the root role.</p>;
  return (
    <Loaded of={found}>
      {({ isOn, users, roles }) => (
        <>
          <p class="lead">
            {isOn ? (
              <Tag kind="good">Authentication is enabled</Tag>
            ) : (
              <Tag kind="warning">Authentication is disabled</Tag>
            )}{' '}
            {isOn ? 'Clients must authenticate.' : 'Any client that can connect has full access.'}{' '}
            <ActionButton action={isOn ? disableAuth : enableAuth} isSmall />
          </p>
          <Users users={users} roles={roles} />
          <Roles roles={roles} />
        </>
      )}
    </Loaded>
  );
}

async function find(signal: AbortSignal): Promise<Found> {
  const [{ enabled = false }, { users = [] }, { roles = [] }] = await Promise.all([
    call<{ enabled?: boolean }>('auth/status', {}, { signal }),
    call<{ users?: readonly string[] }>('auth/user/list', {}, { signal }),
    call<{ roles?: readonly string[] }>('auth/role/list', {}, { signal }),
  ]);
  return {
    isOn: enabled,
    users: await Promise.all(
      users.map(async (name) => {
        const response = await call<{ roles?: readonly string[] }>('auth/user/get', { name }, { signal });
        return { name, roles: response.roles ?? [] };
      }),
    ),
    roles: await Promise.all(
      roles.map(async (role) => {
        const response = await call<{ perm?: readonly Permission[] }>('auth/role/get', { role }, { signal });
        return { name: role, permissions: response.perm ?? [] };
      }),
    ),
  };
}

function Users({ users, roles }: Pick<Found, 'users' | 'roles'>): VNode {
  // The root role can be granted even if it has not been created.
  const names = [...new Set([...roles.map(({ name }) => name), 'root'])];
  return (
    <Section title="Users" actions={<ActionButton action={addUser} />}>
      <Table
        label="Users"
        rows={users}
        keyOf={({ name }) => name}
        empty="There are no users."
        columns={[
          {
            title: 'User',
            cell: ({ name }) => (
              <b>
                <Text text={name} />
              </b>
            ),
          },
          {
            title: 'Roles',
            cell: ({ name, roles: own }) => (
              <span class="actions">
                {own.length === 0 && <span class="muted">none</span>}
                {own.map((role) => (
                  <ActionButton key={role} action={revokeRole(name, role)} label={`${role} ✕`} isSmall />
                ))}
              </span>
            ),
          },
          {
            title: 'Actions',
            cell: ({ name, roles: own }) => (
              <span class="actions">
                <ActionButton
                  action={grantRole(
                    name,
                    names.filter((role) => !own.includes(role)),
                  )}
                  isSmall
                />
                <ActionButton action={changePassword(name)} isSmall />
                <ActionButton action={deleteUser(name)} isSmall />
              </span>
            ),
          },
        ]}
      />
    </Section>
  );
}

const verbs = { READ: 'read', WRITE: 'write', READWRITE: 'read and write' } as const;

function Roles({ roles }: Pick<Found, 'roles'>): VNode {
  return (
    <Section title="Roles" actions={<ActionButton action={addRole} />}>
      <Table
        label="Roles"
        rows={roles}
        keyOf={({ name }) => name}
        empty="There are no roles."
        columns={[
          {
            title: 'Role',
            cell: ({ name }) => (
              <b>
                <Text text={name} />
              </b>
            ),
          },
          {
            title: 'Permissions',
            cell: ({ name, permissions }) =>
              name === 'root' ? (
                'full access'
              ) : (
                <ul class="plain">
                  {permissions.length === 0 && <li class="muted">none</li>}
                  {permissions.map((permission) => (
                    <li key={`${permission.key} ${permission.range_end}`}>
                      <Allowed permission={permission} /> <ActionButton action={revokeKeys(name, permission)} isSmall />
                    </li>
                  ))}
                </ul>
              ),
          },
          {
            title: 'Actions',
            cell: ({ name }) => (
              <span class="actions">
                {name !== 'root' && <ActionButton action={grantKeys(name)} isSmall />}
                <ActionButton action={deleteRole(name)} isSmall />
              </span>
            ),
          },
        ]}
      />
    </Section>
  );
}

function Allowed({ permission }: { readonly permission: Permission }): VNode {
  const { key, isPrefix, end } = rangeOf(permission);
  const verb = verbs[permission.permType ?? 'READ'];
  if (key === '' && isPrefix) return <>{verb} all keys</>;
  return (
    <>
      {verb} <Key bytes={key} />
      {isPrefix && ' (prefix)'}
      {!isPrefix && end !== '' && (
        <>
          {' '}
          up to <Key bytes={end} />
        </>
      )}
    </>
  );
}
