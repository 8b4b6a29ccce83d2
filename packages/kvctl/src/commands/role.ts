/** `role`: manages roles and their key permissions. */
import { prefixEnd } from '@quorate/base';
import type { Access, KeyRange } from '@quorate/client';
import { AuthRoleGetResponse, AuthRoleListResponse, PermissionType } from '@quorate/proto';
import { type Command, command, group } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag } from '../flags.ts';
import { roleText } from '../print/permissions.ts';
import { withSession } from '../session.ts';
import { type ByteString, toBytes, toText } from '../text/bytes.ts';
import { changeAccounts, nameLines, onlyName } from './accounts.ts';

const addCommand: Command = command({
  name: 'add',
  usage: '<role>',
  summary: 'Creates a role without permissions',
  run: async ({ args, ...run }) => {
    const name = onlyName(args, 'role', 'add');
    await changeAccounts(run, `Role ${name} created`, (auth, call) => auth.roleAdd(toText(name), call));
  },
});

const deleteCommand: Command = command({
  name: 'delete',
  usage: '<role>',
  summary: 'Removes a role',
  run: async ({ args, ...run }) => {
    const name = onlyName(args, 'role', 'delete');
    await changeAccounts(run, `Role ${name} deleted`, (auth, call) => auth.roleDelete(toText(name), call));
  },
});

const getCommand: Command = command({
  name: 'get',
  usage: '<role>',
  summary: 'Shows the permissions of a role',
  run: async ({ args, line, terminal }) => {
    const name = onlyName(args, 'role', 'get');
    await withSession({ terminal, line }, async ({ client, format, call }) => {
      const show = format.response(AuthRoleGetResponse, roleText);
      show(await client.auth.roleGet(toText(name), call), name);
    });
  },
});

const listCommand: Command = command({
  name: 'list',
  summary: 'Prints the names of all roles',
  argsError: 'role list command requires no arguments',
  run: async ({ line, terminal }) => {
    await withSession({ terminal, line }, async ({ client, format, call }) => {
      const show = format.response(AuthRoleListResponse, ({ roles }) => nameLines(roles));
      show(await client.auth.roleList(call));
    });
  },
});

const rangeFlags = {
  prefix: booleanFlag({ help: 'apply to all keys with the prefix <key>, or to every key if it is empty' }),
  fromKey: booleanFlag({ help: 'apply to all keys greater than or equal to <key>' }),
};

const grantPermissionCommand: Command = command({
  name: 'grant-permission',
  usage: '<role> <read|write|readwrite> <key> [range_end]',
  summary: 'Gives a role access to a key or range',
  more: `The permission type is read, write or readwrite.

Example:
  kvctl role grant-permission deployer readwrite services/ --prefix
`,
  flags: rangeFlags,
  run: async ({ args, flags, ...run }) => {
    const [name, type, key, end] = args;
    if (name === undefined || type === undefined || key === undefined || args.length > 4) {
      const problem = 'role grant command requires role name, permission type, and key [endkey] as its argument';
      throw new ExitError(Exit.badArgs, problem);
    }
    const access = accessOf(type);
    const target = targetOf(key, end, flags);
    await changeAccounts(run, `Role ${name} updated`, (auth, call) =>
      auth.roleGrantPermission(toText(name), access, ...rangeOf(target), call),
    );
  },
});

const revokePermissionCommand: Command = command({
  name: 'revoke-permission',
  usage: '<role> <key> [range_end]',
  summary: 'Removes a permission from a role',
  more: 'The key and range must exactly match those of the granted permission.\n',
  flags: rangeFlags,
  run: async ({ args, flags, ...run }) => {
    const [name, key, end] = args;
    if (name === undefined || key === undefined || args.length > 3) {
      const problem = 'role revoke-permission command requires role name and key [endkey] as its argument';
      throw new ExitError(Exit.badArgs, problem);
    }
    const target = targetOf(key, end, flags);
    const text = `Permission of ${rangeText(key, target.end)} is revoked from role ${name}`;
    await changeAccounts(run, text, (auth, call) => auth.roleRevokePermission(toText(name), ...rangeOf(target), call));
  },
});

export const roleCommand: Command = group({
  name: 'role',
  summary: 'Manages roles and their permissions',
  commands: [addCommand, deleteCommand, getCommand, grantPermissionCommand, listCommand, revokePermissionCommand],
});

function accessOf(word: ByteString): Access {
  const access = word.toUpperCase();
  if (Object.hasOwn(PermissionType, access)) return access as Access;
  throw new ExitError(Exit.badArgs, `invalid permission type: ${word}`);
}

interface Target {
  readonly key: ByteString;
  /** Range end: empty for a single key, or a zero byte for an open-ended range. */
  readonly end: ByteString;
}

/** Returns the key range that a permission covers. Throws ExitError. */
function targetOf(
  key: ByteString,
  end: ByteString | undefined,
  { prefix, fromKey }: { readonly prefix: boolean; readonly fromKey: boolean },
): Target {
  if (prefix && fromKey) throw new ExitError(Exit.badArgs, '--from-key and --prefix flags are mutually exclusive');
  if (key === '') return { key: '\0', end: prefix || fromKey ? '\0' : '' };
  if (!prefix && !fromKey) return { key, end: end ?? '' };
  if (end === undefined) return { key, end: prefix ? prefixEnd(key) : '\0' };
  throw new ExitError(Exit.badArgs, `unexpected endkey argument with --${prefix ? 'prefix' : 'from-key'} flag`);
}

function rangeOf({ key, end }: Target): [key: Buffer, range: KeyRange] {
  return [toBytes(key), end === '' ? {} : { end: toBytes(end) }];
}

function rangeText(key: ByteString, end: ByteString): ByteString {
  if (end === '') return `key ${key}`;
  return `range [${key}, ${end === '\0' ? '<open ended>' : `${end})`}`;
}
