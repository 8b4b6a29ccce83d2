/** Actions that change users, roles and permissions. */
import { call } from '../api/gateway.ts';
import type { Action, Field } from '../parts/action.tsx';
import { fromText, prefixRange, toBase64 } from '../text/bytes.ts';
import { plain } from '../text/visible.ts';
import type { Permission } from './permissions.ts';
import { rangeOf } from './permissions.ts';

const nameField = (label: string): Field => ({ name: 'name', label });
const passwordField: Field = { name: 'password', label: 'Password', kind: 'password' };

export const addUser: Action = {
  title: 'Add a user',
  verb: 'Add a user',
  fields: [nameField('Name'), passwordField],
  effect: () => <p>A new user may do nothing until it is given a role.</p>,
  command: ({ name }) => `kvctl user add ${name}`,
  run: async ({ name, password }) => {
    await call('auth/user/add', { name, password, options: { no_password: false } });
    return `The user ${name} was added.`;
  },
};

export function changePassword(user: string): Action {
  return {
    title: `Change the password of ${user}`,
    verb: 'Change password',
    fields: [passwordField],
    effect: () => <p>Programs that log in with the old one are refused from then on.</p>,
    command: () => `kvctl user passwd ${user}`,
    run: async ({ password }) => {
      await call('auth/user/changepw', { name: user, password });
      return `The password of ${user} was changed.`;
    },
  };
}

export function deleteUser(user: string): Action {
  return {
    title: `Delete the user ${user}`,
    verb: 'Delete user',
    isHarmful: true,
    effect: () => <p>Programs that log in as {user} are refused from then on.</p>,
    command: () => `kvctl user delete ${user}`,
    run: async () => {
      await call('auth/user/delete', { name: user });
      return `The user ${user} was deleted.`;
    },
  };
}

export function grantRole(user: string, roles: readonly string[]): Action {
  return {
    title: `Give ${user} a role`,
    verb: 'Give role',
    fields: [{ name: 'role', label: 'Role', choices: roles.map((role) => ({ value: role, label: role })) }],
    effect: ({ role }) => (
      <p>
        {role === 'root' ? `${user} may do everything then.` : `${user} may do what the role ${role} allows, at once.`}
      </p>
    ),
    command: ({ role }) => `kvctl user grant-role ${user} ${role}`,
    run: async ({ role }) => {
      await call('auth/user/grant', { user, role });
      return `${user} has the role ${role}.`;
    },
  };
}

export function revokeRole(user: string, role: string): Action {
  return {
    title: `Take the role ${role} from ${user}`,
    verb: 'Take role',
    isHarmful: true,
    effect: () => <p>What only this role allows is refused to {user} at once.</p>,
    command: () => `kvctl user revoke-role ${user} ${role}`,
    run: async () => {
      await call('auth/user/revoke', { name: user, role });
      return `${user} has the role ${role} no more.`;
    },
  };
}

export const addRole: Action = {
  title: 'Add a role',
  verb: 'Add a role',
  fields: [nameField('Name')],
  effect: () => <p>A role allows nothing until it is given keys.</p>,
  command: ({ name }) => `kvctl role add ${name}`,
  run: async ({ name }) => {
    await call('auth/role/add', { name });
    return `The role ${name} was added.`;
  },
};

export function deleteRole(role: string): Action {
  return {
    title: `Delete the role ${role}`,
    verb: 'Delete role',
    isHarmful: true,
    effect: () => <p>All users that have it lose what it allows.</p>,
    command: () => `kvctl role delete ${role}`,
    run: async () => {
      await call('auth/role/delete', { role });
      return `The role ${role} was deleted.`;
    },
  };
}

export function grantKeys(role: string): Action {
  return {
    title: `Allow keys to ${role}`,
    verb: 'Allow keys',
    fields: [
      { name: 'prefix', label: 'Keys that begin with', isOptional: true, hint: 'Empty: all keys' },
      {
        name: 'kind',
        label: 'To',
        choices: [
          { value: 'READ', label: 'read' },
          { value: 'WRITE', label: 'write' },
          { value: 'READWRITE', label: 'read and write' },
        ],
      },
    ],
    effect: () => <p>This holds at once for all users that have the role.</p>,
    command: ({ prefix, kind = '' }) =>
      `kvctl role grant-permission --prefix=true ${role} ${kind.toLowerCase()} '${prefix}'`,
    run: async ({ prefix = '', kind }) => {
      await call('auth/role/grant', { name: role, perm: { permType: kind, ...prefixRange(fromText(prefix)) } });
      return `${role} may use these keys.`;
    },
  };
}

export function revokeKeys(role: string, permission: Permission): Action {
  const { key, isPrefix } = rangeOf(permission);
  const what = key === '' ? 'all keys' : plain(key);
  return {
    title: `Take ${what} back from ${role}`,
    verb: 'Take back',
    isHarmful: true,
    effect: () => <p>This holds at once for all users that have the role.</p>,
    command: () => `kvctl role revoke-permission ${isPrefix ? '--prefix=true ' : ''}${role} '${plain(key)}'`,
    run: async () => {
      const { key: start = toBase64(''), range_end = '' } = permission;
      await call('auth/role/revoke', { role, key: start, range_end });
      return `${role} may not use ${what} any more.`;
    },
  };
}

export const disableAuth: Action = {
  title: 'Turn authentication off',
  verb: 'Turn off',
  isHarmful: true,
  effect: () => <p>Everybody who reaches a member may do everything. Users and roles are kept.</p>,
  command: () => 'kvctl auth disable',
  run: async () => {
    await call('auth/disable');
    return 'Authentication is off.';
  },
};

export const enableAuth: Action = {
  title: 'Turn authentication on',
  verb: 'Turn on',
  isHarmful: true,
  effect: () => (
    <p>
      From then on every program needs a user and a password, and this page asks you for yours. There must be a user{' '}
      <b>root</b> with the role <b>root</b>.
    </p>
  ),
  command: () => 'kvctl auth enable',
  run: async () => {
    await call('auth/enable');
    return 'Authentication is on.';
  },
};
