import { expect, test } from 'vitest';
import { Metrics } from '../api/metrics.ts';
import { choicesOf, type Note, notesOf, readable, stateAt, timeOf } from './past.ts';

const now = new Date(2026, 5, 15, 12, 30);
const today = (hour: number, minute = 0): Date => new Date(2026, 5, 15, hour, minute);
const notes: readonly Note[] = [
  { at: new Date(2026, 5, 14, 9, 5), revision: 10 },
  { at: new Date(2026, 5, 14, 9, 20), revision: 50 },
  { at: today(10), revision: 50 },
  { at: today(10, 20), revision: 70 },
  { at: new Date(2026, 5, 15, 10, 20, 30), revision: 90 },
];

test('parses revision timestamps from the metrics', () => {
  const text = notes.map(({ at, revision }) => `quorate_noted_revision{time="${at.toISOString()}"} ${revision}`);
  expect(notesOf(new Metrics(text.join('\n')))).toEqual(notes);
});

test('dates a revision between two timestamps, independently of the current time', () => {
  expect(timeOf(20, notes, now)).toMatch(/^between yesterday, .*9:05\D+9:20\D*\(1 d ago\)$/);
  expect(timeOf(60, notes, now)).toMatch(/^\D*10:00\D+10:20\D*\(2 h ago\)$/);
  const withoutAge = (at: Date): string => timeOf(60, notes, at)!.replace(/ \(.*/, '');
  expect(withoutAge(today(12, 31))).toBe(withoutAge(now));
  // Both timestamps fall in the same minute.
  expect(timeOf(80, notes, now)).toMatch(/^\D*10:20\D*\(2 h ago\)$/);
  expect(timeOf(95, notes, now)).toMatch(/^after \D*10:20\D*$/);
  expect(timeOf(10, notes, now)).toMatch(/^before yesterday, .*9:05\D*\(more than 1 d ago\)$/);
  expect(timeOf(10, [], now)).toBeUndefined();
});

test('maps a time to the newest revision known to have existed then', () => {
  expect(stateAt(today(10, 10), notes)).toEqual({ at: today(10), revision: 50 });
  // Nothing was written between the surrounding timestamps.
  expect(stateAt(today(3), notes)).toEqual({ at: today(3), revision: 50 });
  expect(stateAt(now, notes)).toEqual(notes.at(-1));
  expect(stateAt(new Date(2026, 5, 14, 9), notes)).toBeUndefined();
});

test('offers only past times whose revisions have not been compacted', () => {
  const texts = (compacted: number): string[] =>
    choicesOf(readable(notes, compacted), now).map(({ text, state }) => `${text} ${state.revision}`);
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
