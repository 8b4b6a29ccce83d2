import { expect, test } from 'vitest';
import { Metrics } from '../api/metrics.ts';
import { choicesOf, type RevisionStamp, readable, stampsOf, stateAt, timeOf } from './revision-times.ts';

const now = new Date(2026, 5, 15, 12, 30);
const today = (hour: number, minute = 0): Date => new Date(2026, 5, 15, hour, minute);
const stamps: readonly RevisionStamp[] = [
  { at: new Date(2026, 5, 14, 9, 5), revision: 10 },
  { at: new Date(2026, 5, 14, 9, 20), revision: 50 },
  { at: today(10), revision: 50 },
  { at: today(10, 20), revision: 70 },
  { at: new Date(2026, 5, 15, 10, 20, 30), revision: 90 },
];

test('parses revision timestamps from the metrics', () => {
  const text = stamps.map(({ at, revision }) => `quorate_noted_revision{time="${at.toISOString()}"} ${revision}`);
  expect(stampsOf(new Metrics(text.join('\n')))).toEqual(stamps);
});

test('dates a revision between two timestamps, independently of the current time', () => {
  expect(timeOf(20, stamps, now)).toMatch(/^between yesterday, .*9:05\D+9:20\D*\(1 d ago\)$/);
  expect(timeOf(60, stamps, now)).toMatch(/^\D*10:00\D+10:20\D*\(2 h ago\)$/);
  const withoutAge = (at: Date): string => timeOf(60, stamps, at)!.replace(/ \(.*/, '');
  expect(withoutAge(today(12, 31))).toBe(withoutAge(now));
  // Both timestamps fall in the same minute.
  expect(timeOf(80, stamps, now)).toMatch(/^\D*10:20\D*\(2 h ago\)$/);
  expect(timeOf(95, stamps, now)).toMatch(/^after \D*10:20\D*$/);
  expect(timeOf(10, stamps, now)).toMatch(/^before yesterday, .*9:05\D*\(more than 1 d ago\)$/);
  expect(timeOf(10, [], now)).toBeUndefined();
});

test('maps a time to the newest revision known to have existed then', () => {
  expect(stateAt(today(10, 10), stamps)).toEqual({ at: today(10), revision: 50 });
  // Nothing was written between the surrounding timestamps.
  expect(stateAt(today(3), stamps)).toEqual({ at: today(3), revision: 50 });
  expect(stateAt(now, stamps)).toEqual(stamps.at(-1));
  expect(stateAt(new Date(2026, 5, 14, 9), stamps)).toBeUndefined();
});

test('offers only past times whose revisions have not been compacted', () => {
  const texts = (compacted: number): string[] =>
    choicesOf(readable(stamps, compacted), now).map(({ text, state }) => `${text} ${state.revision}`);
  expect(texts(0).map((text) => text.replace(/ \(.*\)/, ''))).toEqual([
    '10 min ago 90',
    '1 h ago 90',
    '2 h ago 90',
    '4 h ago 50',
    '8 h ago 50',
    '12 h ago 50',
    '1 d ago 50',
  ]);
  expect(texts(0)[3]).toMatch(/^4 h ago \(.*8:30\D*\) 50$/);
  expect(texts(60)).toHaveLength(3);
});
