import { expect, test } from 'vitest';
import { isDiskFull, StorageError } from './errors.ts';
import { FullDiskRetry, withDiskRetry } from './full-disk-retry.ts';
import { ManualClock, settled } from './testing/index.ts';

const errorWith = (fields: object): Error => Object.assign(new Error('failed'), fields);
const full = errorWith({ code: 'ENOSPC' });

test.each([
  [{ code: 'ENOSPC' }, true],
  [{ code: 'EDQUOT' }, true],
  [{ code: 'UNKNOWN', errno: -122 }, true],
  [{ code: 'Unknown system error -69', errno: -69 }, true],
  [{ code: 'EIO', errno: -5 }, false],
  [{}, false],
])('an error with %o means a full disk: %s', (fields, expected) => {
  const wrapped = new StorageError('wal', 'sync', 'failed', {}, errorWith(fields));
  expect([isDiskFull(errorWith(fields)), isDiskFull(wrapped)]).toEqual([expected, expected]);
});

test('backs off slowly to 2 s, and waits until an attempt succeeds', async () => {
  const clock = new ManualClock();
  const retry = new FullDiskRetry(clock);
  const startMs = clock.nowMs();
  const attemptsMs: number[] = [];
  const result = withDiskRetry(retry, async () => {
    if (attemptsMs.push(clock.nowMs() - startMs) < 15) throw full;
    return 'written';
  });
  for (await settled(); retry.isWaiting; await settled()) clock.advance(100);
  expect(attemptsMs.map((ms) => ms / 100)).toEqual([0, 1, 3, 5, 8, 11, 15, 20, 27, 36, 47, 61, 79, 99, 119]);
  expect([await result, await retry.firstError]).toEqual(['written', full]);
});

test('ends the wait with any other error', async () => {
  const clock = new ManualClock();
  const retry = new FullDiskRetry(clock);
  const broken = errorWith({ code: 'EIO' });
  const result = retry.after(full, () => Promise.reject(broken));
  clock.advance(100);
  await expect(result).rejects.toBe(broken);
  expect(retry.isWaiting).toBe(false);
});

test('makes one last attempt when it is stopped, and none afterward', async () => {
  const retry = new FullDiskRetry(new ManualClock());
  let attempts = 0;
  const attempt = async (): Promise<void> => {
    attempts++;
    throw full;
  };
  const waiting = retry.after(full, attempt);
  retry.stop();
  await expect(waiting).rejects.toBe(full);
  await expect(retry.after(full, attempt)).rejects.toBe(full);
  expect([attempts, retry.isWaiting]).toEqual([1, false]);
});
