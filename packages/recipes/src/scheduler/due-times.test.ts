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

test.each([
  ['0 2,14 * * *', '2027-03-28', ['01:00', '12:00']],
  ['0,30 2 * * *', '2027-03-28', ['01:00']],
  ['0 1-3 * * *', '2027-03-28', ['00:00', '01:00']],
  ['0 2,14 * * *', '2027-10-31', ['00:00', '13:00']],
  ['0,30 2 * * *', '2027-10-31', ['00:00', '00:30']],
  ['*/30 2 * * *', '2027-10-31', ['00:00', '00:30', '01:00', '01:30']],
])('at a daylight saving change, %s runs on %s at %s UTC', (cron, day, expected) => {
  const times = new DueTimes(cron, 'Europe/Berlin', 'once');
  const startMs = Date.parse(day);
  const expectedMs = expected.map((time) => Date.parse(`${day}T${time}Z`));
  const dueTimes: number[] = [];
  for (let ms = times.next(startMs - 1)!; ms < startMs + 20 * 3_600_000; ms = times.next(ms)!) dueTimes.push(ms);
  expect(dueTimes).toEqual(expectedMs);
  // A run that starts late searches backward, and must find the same times.
  for (let nowMs = startMs; nowMs < startMs + 3 * 3_600_000; nowMs += 900_000)
    expect(times.due(startMs - 1, nowMs)).toBe(expectedMs.findLast((ms) => ms <= nowMs));
});

test.each([
  ['0 12 * * ? *', '0 12 * * *'],
  ['0/15 * * * ? *', '0/15 * * * *'],
  ['0 18 ? * MON-FRI *', '0 18 * * MON-FRI'],
  ['0 18 ? * 2-6 *', '0 18 * * 1-5'],
  ['0 8 ? * 2#1 *', '0 8 * * 1#1'],
  ['15 10 ? * 6L 2027-2029', '0 15 10 * * 5L 2027-2029'],
  ['0 12 * * 1 2027', '0 0 12 * * 1 2027'],
])('rejects the year in %s, and suggests %s', (cron, suggested) => {
  expect(() => new DueTimes(cron, 'UTC', 'once')).toThrow(`write '${suggested}' instead`);
  expect(new DueTimes(suggested, 'UTC', 'once').next(0)).toBeDefined();
});

test.each([
  ['0 0 12 * * ?', '1970-01-01T12:00Z'],
  ['0 0 12 ? * MON', '1970-01-05T12:00Z'],
  ['0 0 12 * * ? *', '1970-01-01T12:00Z'],
  ['0 0 12 * * * 2027', '2027-01-01T12:00Z'],
])('accepts %s, which starts with seconds', (cron, first) => {
  expect(new DueTimes(cron, 'UTC', 'once').next(0)).toBe(Date.parse(first));
});
