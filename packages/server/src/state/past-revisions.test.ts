import { type Meter, silentMeter } from '@quorate/base';
import { expect, test } from 'vitest';
import type { PersistentText } from '../runtime.ts';
import { PastRevisions } from './past-revisions.ts';

test('reports the revision that was current at a past time', () => {
  const gauges = new Map<string, () => number>();
  const observedGauge: Meter['observedGauge'] = ({ labels }, read) => void gauges.set(labels!['seconds_ago']!, read);
  const past = new PastRevisions({ ...silentMeter, observedGauge });
  const minuteMs = 60_000;
  for (let minute = 0; minute <= 180; minute += 0.5) past.sample(minute * minuteMs, Math.floor(minute / 10));
  expect(past.before(0)).toBe(18);
  expect(past.before(3_600)).toBe(12);
  expect(past.before(4 * 3_600)).toBeUndefined();
  expect([...gauges].map(([age, read]) => [Number(age) / 60, read()])).toEqual([
    [1, 17],
    [2, 17],
    [5, 17],
    [10, 17],
    [20, 16],
    [30, 15],
    [60, 12],
    [120, 6],
  ]);
});

const dayMs = 86_400_000;

function fileWith(before: string | undefined): PersistentText & { text: string | undefined } {
  const file = {
    text: before,
    load: () => file.text,
    save: (text: string) => {
      file.text = text;
    },
  };
  return file;
}

test('keeps one week of samples, sparser with age', () => {
  const file = fileWith(undefined);
  const past = new PastRevisions(silentMeter, file);
  const minutes = 8 * 1_440;
  for (let minute = 0; minute <= minutes; minute += 5) past.sample((minute * dayMs) / 1_440, minute);
  for (const daysAgo of [1 / 24, 1, 7]) {
    const right = minutes - daysAgo * 1_440;
    expect(past.before(daysAgo * 86_400)).toBeLessThanOrEqual(right);
    expect(past.before(daysAgo * 86_400)).toBeGreaterThanOrEqual(right - Math.max(5, daysAgo * 14.4) - 5);
  }
  expect(past.before(9 * 86_400)).toBeUndefined();
  expect(file.text!.length).toBeLessThan(50_000);
  expect(JSON.stringify(past.samples)).toBe(file.text);
  expect(past.samples.at(-1)).toEqual([8 * dayMs, minutes]);
});

test('keeps samples across a restart, but drops them if the clock or revision goes backward', () => {
  const file = fileWith(undefined);
  const first = new PastRevisions(silentMeter, file);
  for (let hour = 0; hour <= 30; hour++) first.sample((hour * dayMs) / 24, hour);
  const gauges: string[] = [];
  const observedGauge: Meter['observedGauge'] = ({ labels }) => void gauges.push(labels!['seconds_ago']!);
  const next = new PastRevisions({ ...silentMeter, observedGauge }, file);
  next.sample((31 * dayMs) / 24, 50);
  expect([next.before(0), next.before(86_400)]).toEqual([50, 7]);
  expect(gauges).toContain('86400');
  next.sample((20 * dayMs) / 24, 10);
  expect([next.before(0), next.before(12 * 3_600)]).toEqual([10, 8]);
  for (const corrupted of ['[[1', '{}', '[["a",1]]']) {
    const fresh = new PastRevisions(silentMeter, fileWith(corrupted));
    fresh.sample(dayMs, 3);
    expect(fresh.before(0)).toBe(3);
  }
});
