/** Determines the key ranges that a user can read from the user's roles. */
import { call } from '../api/gateway.ts';
import { type ByteString, fromBase64, prefixEnd } from '../text/bytes.ts';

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

export async function ownRanges(user: string): Promise<readonly KeyRange[]> {
  const { roles = [] } = await call<{ roles?: readonly string[] }>('auth/user/get', { name: user });
  const responses = await Promise.all(
    roles.map((role) => call<{ perm?: readonly Permission[] }>('auth/role/get', { role })),
  );
  return responses.flatMap(({ perm = [] }) => perm.filter(({ permType }) => permType !== 'WRITE').map(rangeOf));
}
