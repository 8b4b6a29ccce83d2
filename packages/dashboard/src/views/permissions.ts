/** Determines the key ranges that a user can read or write from the user's roles. */
import { call } from '../api/gateway.ts';
import type { Target } from '../keys/owners.ts';
import { type ByteString, fromBase64, fromText, prefixEnd } from '../text/bytes.ts';
import { commandLine } from '../text/shell.ts';

export interface Permission {
  readonly permType?: 'READ' | 'WRITE' | 'READWRITE';
  readonly key?: string;
  readonly range_end?: string;
}

export interface KeyRange {
  readonly key: ByteString;
  /** True if the range covers all keys with the prefix `key`. */
  readonly isPrefix: boolean;
  /** The end of a range that is not a prefix. */
  readonly end: ByteString;
}

export function rangeOf({ key, range_end }: Permission): KeyRange {
  const [start, end] = [fromBase64(key), fromBase64(range_end)];
  // A permission for all keys is stored as the range that starts at the zero byte.
  const isAllKeys = end === '\0' && (start === '' || start === '\0');
  return { key: isAllKeys ? '' : start, isPrefix: isAllKeys || (end !== '' && end === prefixEnd(start)), end };
}

/** Returns the command that revokes a permission. It must name exactly the range that was granted. */
export function revokeCommand(role: string, permission: Permission): string {
  const { key, isPrefix, end } = rangeOf(permission);
  const command = 'kvctl role revoke-permission';
  if (isPrefix) return commandLine(`${command} --prefix=true`, fromText(role), key);
  if (end === '\0') return commandLine(`${command} --from-key=true`, fromText(role), key);
  return commandLine(command, fromText(role), key, ...(end === '' ? [] : [end]));
}

/** Returns the ranges that the user can read. */
export async function ownRanges(user: string): Promise<readonly KeyRange[]> {
  return grantedRanges(await rolesOf(user), 'READ');
}

/** Checks whether the user can write a key, or any key with a prefix. */
export async function mayWrite(user: string, { path, isPrefix }: Target): Promise<boolean> {
  const roles = await rolesOf(user);
  if (roles.includes('root')) return true;
  return (await grantedRanges(roles, 'WRITE')).some(
    ({ key, end }) => (isPrefix ? key.startsWith(path) : key === path) || (key <= path && (end === '\0' || path < end)),
  );
}

async function rolesOf(user: string): Promise<readonly string[]> {
  return (await call<{ roles?: readonly string[] }>('auth/user/get', { name: user })).roles ?? [];
}

async function grantedRanges(roles: readonly string[], access: 'READ' | 'WRITE'): Promise<readonly KeyRange[]> {
  const responses = await Promise.all(
    roles.map((role) => call<{ perm?: readonly Permission[] }>('auth/role/get', { role })),
  );
  return responses.flatMap(({ perm = [] }) =>
    perm.filter(({ permType = 'READ' }) => permType.includes(access)).map(rangeOf),
  );
}
