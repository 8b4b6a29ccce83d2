import { expect, test } from 'vitest';
import { toBase64 } from '../text/bytes.ts';
import { revokeCommand } from './permissions.ts';

test.each([
  ['a', '', 'app a'],
  ['a', 'b', '--prefix=true app a'],
  ['a', 'm', 'app a m'],
  ['a', '\0', '--from-key=true app a'],
  ['\0', '\0', "--prefix=true app ''"],
])('the command that revokes the range from %j to %j names all of it', (key, end, args) => {
  const permission = { key: toBase64(key), range_end: toBase64(end) };
  expect(revokeCommand('app', permission)).toBe(`kvctl role revoke-permission ${args}`);
});
