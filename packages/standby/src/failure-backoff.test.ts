import { expect, test } from 'vitest';
import { FailureBackoff } from './failure-backoff.ts';

test('a backoff ends on time although the program starts and stops during it', () => {
  const backoff = new FailureBackoff();
  backoff.failed('exit 1', 0);

  backoff.started(30_000);
  backoff.stopped();

  expect([backoff.advance(999), backoff.failing]).toEqual([false, 'exit 1']);
  expect([backoff.advance(1_000), backoff.failing, backoff.failures]).toEqual([true, undefined, 1]);
});
