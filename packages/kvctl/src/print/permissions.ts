/** Formats the read and write permissions of a role in the simple format. */
import { prefixEnd } from '@quorate/base';
import { type AuthRoleGetResponse, type Permission, PermissionType } from '@quorate/proto';
import { type ByteString, fromBytes } from '../text/bytes.ts';

const { READ, WRITE } = PermissionType;

export function roleText({ perm }: AuthRoleGetResponse, name: ByteString): ByteString {
  const without = (other: number): ByteString =>
    perm.flatMap((one) => (one.permType === other ? [] : [`\t${rangeText(one)}\n`])).join('');
  return `Role ${name}\nKV Read:\n${without(WRITE)}KV Write:\n${without(READ)}`;
}

function rangeText({ key, rangeEnd }: Permission): ByteString {
  const [start, end] = [fromBytes(key), fromBytes(rangeEnd)];
  if (end === '') return start;
  const range = end === '\0' ? `[${start}, <open ended>` : `[${start}, ${end})`;
  return start !== '' && prefixEnd(start) === end ? `${range} (prefix ${start})` : range;
}
