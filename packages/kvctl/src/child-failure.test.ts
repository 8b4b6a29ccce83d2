import { expect, test } from 'vitest';
import { childFailure } from './child-failure.ts';

test('treats exit code 0 as success', () => {
  expect(childFailure('sh', { at: 'exit', code: 0 })).toBeUndefined();
});

test.each([
  ['sh', { at: 'exit', code: 7 }, 'exit status 7', 7],
  ['sh', { at: 'signal', signal: 'SIGKILL' }, 'signal: killed', 255],
  ['sh', { at: 'signal', signal: 'SIGSYS' }, 'signal: SIGSYS', 255],
  ['no "such', { at: 'start', reason: 'ENOENT' }, 'exec: "no \\"such": executable file not found in $PATH', 1],
  ['sh', { at: 'start', reason: 'EACCES' }, 'exec: "sh": permission denied', 1],
  ['/no/such', { at: 'start', reason: 'ENOENT' }, 'fork/exec /no/such: no such file or directory', 1],
  ['/etc/passwd', { at: 'start', reason: 'EACCES' }, 'fork/exec /etc/passwd: permission denied', 1],
  ['./x', { at: 'start', reason: 'E2BIG' }, 'fork/exec ./x: argument list too long', 1],
] as const)('reports %s %j with the same message as etcdctl', (program, end, message, code) => {
  expect(childFailure(program, end)).toEqual({ message, code });
});
