import { expect, test } from 'vitest';
import { DueTimes } from './due-times.ts';

test.each([
  ['runs a skipped time at the change', '2027-03-27T12:00Z', ['2027-03-28T01:00Z', '2027-03-29T00:30Z']],
  ['runs a repeated time only the first time', '2027-10-30T12:00Z', ['2027-10-31T00:30Z', '2027-11-01T01:30Z']],
])('at a daylight saving change, a daily schedule %s', (_, start, expected) => {
  const times = new DueTimes('30 2 * * *', 'Europe/Berlin', 'once');
  const first = times.next(Date.parse(start))!;
  expect([first, times.next(first)]).toEqual(expected.map(Date.parse));
});
