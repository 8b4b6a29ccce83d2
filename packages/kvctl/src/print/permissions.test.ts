import { AuthRoleGetResponse, Permission, PermissionType } from '@quorate/proto';
import { expect, test } from 'vitest';
import { roleText } from './permissions.ts';

test.each([
  ['', '\0', '[, <open ended>'],
  ['a', '\0', '[a, <open ended>'],
  ['a', 'b', '[a, b) (prefix a)'],
])('prints the range from %j to %j as %s', (key, end, text) => {
  const range = { key: Buffer.from(key), rangeEnd: Buffer.from(end) };
  const perm = [Permission.create({ permType: PermissionType.READWRITE, ...range })];
  expect(roleText(AuthRoleGetResponse.create({ perm }), 'root')).toBe(
    `Role root\nKV Read:\n\t${text}\nKV Write:\n\t${text}\n`,
  );
});
