/** Determines the key ranges that a user can read from the user's roles. */
import { call } from '../api/gateway.ts';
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

export async function ownRanges(user: string): Promise<readonly KeyRange[]> {
  const { roles = [] } = await call<{ roles?: readonly string[] }>('auth/user/get', { name: user });
  const responses = await Promise.all(
    roles.map((role) => call<{ perm?: readonly Permission[] }>('auth/role/get', { role })),
  );
  return responses.flatMap(({ perm = [] }) => perm.filter(({ permType }) => permType !== 'WRITE').map(rangeOf));
}
