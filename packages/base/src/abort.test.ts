import { expect, test } from 'vitest';
import { unlessAborted, withSignal } from './abort.ts';
import { ManualClock } from './testing/index.ts';

const never = new Promise<never>(() => {});

function sources(signals: readonly AbortSignal[] = [], timeoutMs?: number) {
  return { clock: new ManualClock(), signals, timeoutMs, timeoutError: () => 'late' };
}

test('aborts with the reason of the first source that fires', async () => {
  const [one, other] = [new AbortController(), new AbortController()];
  const all = sources([one.signal, other.signal], 100);
  const stopped = withSignal(all, (signal) => unlessAborted(never, signal));
  other.abort('stopped');
  all.clock.advance(100);
  await expect(stopped).rejects.toBe('stopped');

  const timed = sources([one.signal], 100);
  const late = withSignal(timed, (signal) => unlessAborted(never, signal));
  timed.clock.advance(100);
  await expect(late).rejects.toBe('late');
});

test('does not run the body if a signal is already aborted', async () => {
  let hasBegun = false;
  const run = withSignal(sources([AbortSignal.abort('before')]), async () => {
    hasBegun = true;
  });
  await expect(run).rejects.toBe('before');
  expect(hasBegun).toBe(false);
  await expect(unlessAborted(never, AbortSignal.abort('before'))).rejects.toBe('before');
});
