import { once } from 'node:events';
import { expect, test } from 'vitest';
import { warningLogger } from './process-warnings.ts';

test('emits warnings and errors as process warnings with their fields, and drops lower levels', async () => {
  const warned: string[] = [];
  const listener = ({ name, message }: Error): void => void (name === 'QuorateWarning' && warned.push(message));
  process.on('warning', listener);
  const logger = warningLogger.with({ member: 'a' });
  logger.info('started');
  logger.warn('cannot reach a peer', { reason: 'refused' });
  warningLogger.error('a failure');
  await new Promise(setImmediate);
  process.off('warning', listener);
  expect(warned).toEqual(['cannot reach a peer (member: a, reason: refused)', 'a failure']);
});

test('escapes control characters, except for the line breaks of a stack trace', async () => {
  const warned = once(process, 'warning');
  warningLogger.error('a failure', { name: 'é\x1b[2J\x9b\u202e', stack: 'Error: a\nb\n    at run' });
  expect((await warned)[0].message).toBe('a failure (name: é\\x1b[2J\\x9b\\u202e, stack: Error: a\\x0ab\n    at run)');
});
