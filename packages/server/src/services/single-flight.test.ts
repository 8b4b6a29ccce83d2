import { Deferred } from '@quorate/base';
import { Status } from '@quorate/proto';
import { cancelCall, listenForCancel } from '@quorate/rpc';
import { expect, test } from 'vitest';
import { SingleFlight, waitingRunsMax } from './single-flight.ts';

function call(): Parameters<typeof cancelCall>[0] & { onCancel(fn: () => void): void } {
  return {
    cancelled: false,
    cancelListeners: undefined,
    onCancel(fn) {
      listenForCancel(this, fn);
    },
  };
}

test('serves 50 identical requests with two runs, never with a run that started before the request', async () => {
  const runs = new SingleFlight();
  const ends: Deferred<void>[] = [];
  const make = async (): Promise<number> => {
    const end = new Deferred<void>();
    const count = ends.push(end);
    await end.promise;
    return count;
  };
  const first = runs.run('store', call(), make);
  while (ends.length < 1) await Promise.resolve();
  const others = Array.from({ length: 49 }, () => runs.run('store', call(), make));
  ends[0]!.resolve();
  expect(await first).toBe(1);
  while (ends.length < 2) await Promise.resolve();
  ends[1]!.resolve();
  expect(new Set(await Promise.all(others))).toEqual(new Set([2]));
});

test('runs one at a time, fails only the callers of a failed run, and rejects requests over the limit', async () => {
  const runs = new SingleFlight();
  let running = 0;
  const make = async (): Promise<void> => {
    expect(++running).toBe(1);
    await Promise.resolve();
    running--;
  };
  const broken = runs.run('broken', call(), () => Promise.reject(new Error('no')));
  const all = Array.from({ length: waitingRunsMax - 1 }, (_, i) => runs.run(String(i), call(), make));
  await expect(runs.run('one more', call(), make)).rejects.toMatchObject({ status: Status.RESOURCE_EXHAUSTED });
  await expect(broken).rejects.toThrow('no');
  await Promise.all(all);
  await runs.run('one more', call(), make);
});

test('aborts a run at its next slice once its last caller has canceled', async () => {
  const runs = new SingleFlight();
  let slices = 0;
  const [first, second] = [call(), call()];
  const compute = async (checkCanceled: () => void): Promise<void> => {
    while (++slices < 10) {
      if (slices === 2) cancelCall(first);
      if (slices === 5) cancelCall(second);
      await Promise.resolve();
      checkCanceled();
    }
  };
  const results = Promise.all([runs.run('store', first, compute), runs.run('store', second, compute)]);
  await expect(results).rejects.toMatchObject({ code: 'requestCanceled' });
  expect(slices).toBe(5);
});

test('canceled requests never start and free their queue slot', async () => {
  const runs = new SingleFlight();
  const running = new Deferred<void>();
  void runs.run('running', call(), () => running.promise);
  const started: number[] = [];
  for (let i = 0; i < 2 * waitingRunsMax; i++) {
    const canceled = call();
    const result = runs.run(String(i), canceled, async () => started.push(i));
    cancelCall(canceled);
    await expect(result).rejects.toMatchObject({ code: 'requestCanceled' });
  }
  running.resolve();
  expect(await runs.run('0', call(), async () => 'hash')).toBe('hash');
  expect(started).toEqual([]);
});
