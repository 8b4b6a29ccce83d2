import { silentLogger } from '@quorate/base';
import { expect, test } from 'vitest';
import { StopSignals } from './stop-signals.ts';

test.each([
  [
    'an immediate duplicate',
    [
      [0, 'SIGTERM'],
      [999, 'SIGTERM'],
    ],
    ['stop'],
  ],
  [
    'a later repeat',
    [
      [0, 'SIGTERM'],
      [5, 'SIGTERM'],
      [1_000, 'SIGTERM'],
    ],
    ['stop', 'kill'],
  ],
  [
    'a different signal',
    [
      [0, 'SIGTERM'],
      [1, 'SIGINT'],
    ],
    ['stop', 'kill'],
  ],
] as const)('handles %s after the first signal', (_name, signals, outcome) => {
  const done: string[] = [];
  let nowMs = 0;
  const received = new StopSignals({
    clock: { nowMs: () => nowMs },
    logger: silentLogger,
    stop: () => done.push('stop'),
    kill: () => done.push('kill'),
  });
  for (const [atMs, signal] of signals) {
    nowMs = atMs;
    received.receive(signal);
  }
  expect(done).toEqual(outcome);
});
