import { expect, test } from 'vitest';
import { prepareSocketPath } from './port.ts';

test('explains why a socket path is unsupported on the platform', async () => {
  const path = `/tmp/${'x'.repeat(99)}`;
  expect(await prepareSocketPath(path, 'linux')).toBeUndefined();
  expect(await prepareSocketPath(path, 'darwin')).toBe('the path is longer than 103 bytes');
  expect(await prepareSocketPath('C:\\kvd.sock', 'win32')).toContain('listen on 127.0.0.1');
});
