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

test.each([
  ['0/15 * * * *', [15, 30, 45, 60]],
  ['5/20 * * * *', [5, 25, 45, 65]],
])('a step may follow a single value: %s', (cron, expectedMinutes) => {
  const times = new DueTimes(cron, 'UTC', 'once');
  const minutes = [0, ...expectedMinutes.slice(0, -1)].map((minute) => times.next(minute * 60_000)! / 60_000);
  expect(minutes).toEqual(expectedMinutes);
});

test.each(['/15 * * * *', '1,/5 * * * *', '0 0 * * 1/2', '0 0 0 * * MON/2'])('rejects the step in %s', (cron) => {
  expect(() => new DueTimes(cron, 'UTC', 'once')).toThrow('stepping');
});
