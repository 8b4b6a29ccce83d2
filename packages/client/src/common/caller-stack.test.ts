import { KvError } from '@quorate/proto';
import { expect, onTestFinished, test } from 'vitest';
import { withStack } from './caller-stack.ts';

test('captures a caller that is below as many frames as the default limit, and keeps that limit', () => {
  const { stackTraceLimit } = Error;
  onTestFinished(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });
  Error.stackTraceLimit = 10;
  const nested = (depth: number): Error => (depth === 0 ? withStack(new KvError('emptyKey')) : nested(depth - 1));
  const saveOrder = (): Error => nested(10);

  expect([saveOrder().stack, Error.stackTraceLimit]).toEqual([expect.stringContaining('saveOrder'), 10]);
});
