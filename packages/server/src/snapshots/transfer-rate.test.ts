import { expect, test } from 'vitest';
import { slowestRate, TransferRate } from './transfer-rate.ts';

test('raises the rate while WAL writes are fast, and lowers it as soon as they are slow', () => {
  const rate = new TransferRate(0, { writes: 0, tookMs: 0 });
  const after = (fromMs: number, toMs: number, syncingMs: number): number => {
    let last = 0;
    for (let nowMs = fromMs; nowMs < toMs; nowMs += 10) last = rate.next(nowMs, syncingMs);
    return last;
  };
  expect(rate.next(0, 0)).toBe(slowestRate);
  const quick = after(10, 2_000, 5);
  expect(quick).toBeGreaterThan(10 * slowestRate);
  expect(after(2_000, 2_300, 60)).toBeLessThan(quick / 2);
  expect(after(2_300, 10_000, 60)).toBe(slowestRate);
});

test.each([
  { usualMs: 0.1, syncingMs: 4, isSlow: false },
  { usualMs: 0.4, syncingMs: 7, isSlow: true },
  { usualMs: 2, syncingMs: 25, isSlow: false },
  { usualMs: 10, syncingMs: 45, isSlow: true },
])(
  'with a usual WAL latency of $usualMs ms, a write of $syncingMs ms is slow: $isSlow',
  ({ usualMs, syncingMs, isSlow }) => {
    const rate = new TransferRate(0, { writes: 1_000, tookMs: 1_000 * usualMs });
    expect(rate.next(100, syncingMs) === slowestRate).toBe(isSlow);
  },
);
