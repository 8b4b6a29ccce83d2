import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { hasCode } from './file-errors.ts';

test('recognizes a file system error by its code, even from another realm', () => {
  const foreign: unknown = runInNewContext("Object.assign(new Error('there is one'), { code: 'EEXIST' })");
  expect(hasCode(foreign, 'EEXIST')).toBe(true);
  expect(hasCode(foreign, 'ENOENT')).toBe(false);
  expect(hasCode(undefined, 'ENOENT')).toBe(false);
});
