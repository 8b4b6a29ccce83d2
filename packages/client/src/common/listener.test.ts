import { once } from 'node:events';
import { expect, test } from 'vitest';
import { warn } from './listener.ts';

test('escapes control characters in a process warning', async () => {
  const warned = once(process, 'warning');
  warn('the key a\r\n\x1b[2J is invalid');
  expect((await warned)[0].message).toBe('the key a\\x0d\\x0a\\x1b[2J is invalid');
});
