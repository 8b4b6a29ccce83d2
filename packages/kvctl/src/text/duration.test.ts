import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { fromText } from './bytes.ts';
import { formatDuration, parseDurationMs, parseLongDurationMs } from './duration.ts';

describe('durations', () => {
  test('parses a duration from raw bytes, and quotes them in errors', () => {
    expect(parseDurationMs(fromText('2µs'))).toBe(0.002);
    expect(() => parseDurationMs(fromText('2µ'))).toThrow(fromText('time: unknown unit "µ" in duration "2µ"'));
  });

  test.each([
    [0, '0s'],
    [0.000_001, '1ns'],
    [0.0015, fromText('1.5µs')],
    [2.275125, '2.275125ms'],
    [5_000, '5s'],
    [5_000.555018, '5.000555018s'],
    [60_000, '1m0s'],
    [90_500, '1m30.5s'],
    [3_600_000, '1h0m0s'],
    [-1_500, '-1.5s'],
  ])('formats %d ms like Go', (ms, text) => {
    expect(formatDuration(ms)).toBe(text);
  });

  test('round-trips durations to the nanosecond', () => {
    fc.assert(
      fc.property(fc.integer({ min: 0, max: 10 ** 13 }), (nanos) => {
        expect(Math.round(parseDurationMs(formatDuration(nanos / 1e6)) * 1e6)).toBe(nanos);
      }),
    );
  });
});

test('a long duration can start with days', () => {
  const hours = ['7d', '1.5d', '1d12h', '2h', '0'].map((text) => parseLongDurationMs(text) / 3_600_000);
  expect(hours).toEqual([168, 36, 36, 2, 0]);
  for (const text of ['d', '1d2', '1d-2h', '1w']) expect(() => parseLongDurationMs(text)).toThrow('duration');
});
