/** Actions that change users, roles and permissions. */
import { call } from '../api/gateway.ts';
import { RejectedError } from '../api/outcome.ts';
import type { Action, Field } from '../components/action.tsx';
import { fromText, prefixRange, toBase64 } from '../text/bytes.ts';
import { commandLine } from '../text/shell.ts';
import { marked, plain } from '../text/visible.ts';
import type { Permission } from './permissions.ts';
import { rangeOf, revokeCommand } from './permissions.ts';

const nameField = (label: string): Field => ({ name: 'name', label });
const passwordField: Field = { name: 'password', label: 'Password', kind: 'password' };
/** The limit of bcrypt. The member's error for a longer password has a status that does not prove a rejection. */
const passwordBytesMax = 72;

function checkPassword(password = ''): string {
  const { length } = fromText(password);
  if (length <= passwordBytesMax) return password;
  throw new RejectedError(`a password can have at most ${passwordBytesMax} bytes, but this one has ${length}`);
}

export const addUser: Action = {
  title: 'Add user',
  verb: 'Add user',
  fields: [nameField('Name'), passwordField],
  effect: () => <p>A new user has no permissions until it is granted a role.</p>,
  command: ({ name = '' }) => commandLine('kvctl user add', fromText(name)),
  run: async ({ name, password }) => {
    await call('auth/user/add', { name, password: checkPassword(password), options: { no_password: false } });
    return `Added user ${name}.`;
  },
};

export function changePassword(user: string): Action {
  return {
    title: `Change the password of ${user}`,
    verb: 'Change password',
    fields: [passwordField],
    effect: () => <p>Clients can no longer log in with the old password.</p>,
    command: () => commandLine('kvctl user passwd', fromText(user)),
    run: async ({ password }) => {
      await call('auth/user/changepw', { name: user, password: checkPassword(password) });
      return `Changed the password of ${user}.`;
    },
  };
}

export function deleteUser(user: string): Action {
  return {
    title: `Delete user ${user}`,
    verb: 'Delete user',
    isDestructive: true,
    effect: () => <p>Clients can no longer authenticate as {marked(user)}.</p>,
    command: () => commandLine('kvctl user delete', fromText(user)),
    run: async () => {
      await call('auth/user/delete', { name: user });
      return `Deleted user ${user}.`;
    },
  };
}

export function grantRole(user: string, roles: readonly string[]): Action {
  return {
    title: `Grant a role to ${user}`,
    verb: 'Grant role',
    fields: [{ name: 'role', label: 'Role', choices: roles.map((role) => ({ value: role, label: role })) }],
    effect: ({ role }) => (
      <p>
        {role === 'root'
          ? `${marked(user)} gets full access to the cluster.`
          : marked(`${user} immediately gets the permissions of role ${role}.`)}
      </p>
    ),
    command: ({ role = '' }) => commandLine('kvctl user grant-role', fromText(user), fromText(role)),
    run: async ({ role }) => {
      await call('auth/user/grant', { user, role });
      return `Granted role ${role} to ${user}.`;
    },
  };
}

export function revokeRole(user: string, role: string): Action {
  return {
    title: `Revoke role ${role} from ${user}`,
    verb: 'Revoke role',
    isDestructive: true,
    effect: () => <p>{marked(user)} immediately loses the permissions that only this role grants.</p>,
    command: () => commandLine('kvctl user revoke-role', fromText(user), fromText(role)),
    run: async () => {
      await call('auth/user/revoke', { name: user, role });
      return `Revoked role ${role} from ${user}.`;
    },
  };
}

export const addRole: Action = {
  title: 'Add role',
  verb: 'Add role',
  fields: [nameField('Name')],
  effect: () => <p>A new role has no permissions until you grant some.</p>,
  command: ({ name = '' }) => commandLine('kvctl role add', fromText(name)),
  run: async ({ name }) => {
    await call('auth/role/add', { name });
    return `Added role ${name}.`;
  },
};

export function deleteRole(role: string): Action {
  return {
    title: `Delete role ${role}`,
    verb: 'Delete role',
    isDestructive: true,
    effect: () => <p>All users with this role lose its permissions.</p>,
    command: () => commandLine('kvctl role delete', fromText(role)),
    run: async () => {
      await call('auth/role/delete', { role });
      return `Deleted role ${role}.`;
    },
  };
}

export function grantKeys(role: string): Action {
  return {
    title: `Grant a permission to ${role}`,
    verb: 'Grant permission',
    fields: [
      { name: 'prefix', label: 'Key prefix', isOptional: true, hint: 'Leave empty for all keys.' },
      {
        name: 'kind',
        label: 'Access',
        choices: [
          { value: 'READ', label: 'read' },
          { value: 'WRITE', label: 'write' },
          { value: 'READWRITE', label: 'read and write' },
        ],
      },
    ],
    effect: () => <p>This takes effect immediately for all users with the role.</p>,
    command: ({ prefix = '', kind = '' }) =>
      commandLine('kvctl role grant-permission --prefix=true', fromText(role), kind.toLowerCase(), fromText(prefix)),
    run: async ({ prefix = '', kind }) => {
      await call('auth/role/grant', { name: role, perm: { permType: kind, ...prefixRange(fromText(prefix)) } });
      return `Granted the permission to ${role}.`;
    },
  };
}

export function revokeKeys(role: string, permission: Permission): Action {
  const { key } = rangeOf(permission);
  const what = key === '' ? 'all keys' : plain(key);
  return {
    title: `Revoke access to ${what} from ${role}`,
    verb: 'Revoke',
    isDestructive: true,
    effect: () => <p>This takes effect immediately for all users with the role.</p>,
    command: () => revokeCommand(role, permission),
    run: async () => {
      const { key: start = toBase64(''), range_end = '' } = permission;
      await call('auth/role/revoke', { role, key: start, range_end });
      return `Revoked access to ${what} from ${role}.`;
    },
  };
}

export const disableAuth: Action = {
  title: 'Disable authentication',
  verb: 'Disable',
  isDestructive: true,
  effect: () => <p>Any client that can connect gets full access. Users and roles are kept.</p>,
  command: () => 'kvctl auth disable',
  run: async () => {
    await call('auth/disable');
    return 'Authentication is disabled.';
  },
};

export const enableAuth: Action = {
  title: 'Enable authentication',
  verb: 'Enable',
  isDestructive: true,
  effect: () => (
    <p>
      All clients, including this dashboard, will have to authenticate. A <b>root</b> user with the <b>root</b> role
      must exist.
    </p>
  ),
  command: () => 'kvctl auth enable',
  run: async () => {
    await call('auth/enable');
    return 'Authentication is enabled.';
  },
};
