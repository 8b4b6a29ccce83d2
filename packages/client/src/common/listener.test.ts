import { once } from 'node:events';
import { expect, test } from 'vitest';
import { warn } from './listener.ts';

test('escapes control characters in a process warning', async () => {
  const warned = once(process, 'warning');
  warn('the key a\r\n\x1b[2J is invalid');
  expect((await warned)[0].message).toBe('the key a\\x0d\\x0a\\x1b[2J is invalid');
});

test('keeps the frames of a stack trace on their lines', async () => {
  const warned = once(process, 'warning');
  warn('the handler threw TypeError: a\nb\n    at run (app.js:1:1)');
  expect((await warned)[0].message).toBe('the handler threw TypeError: a\\x0ab\n    at run (app.js:1:1)');
});
