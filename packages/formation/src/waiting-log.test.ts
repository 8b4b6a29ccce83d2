import { silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { WaitingLog } from './waiting-log.ts';

/** Reports `reasonAt` once per second, and returns the log lines with their times. */
function said(seconds: number, reasonAt: (second: number) => string): string[] {
  const clock = new ManualClock();
  const lines: string[] = [];
  let second = 0;
  const logger = {
    ...silentLogger,
    warn: (_: string, fields?: object) => lines.push(`${second} ${Object.values(fields!)}`),
  };
  const log = new WaitingLog({ clock, logger });
  for (; second < seconds; second++) {
    log.waits(reasonAt(second));
    clock.advance(1_000);
  }
  return lines;
}

test('logs the reason when it changes, and repeats it at growing intervals', () => {
  const expected = ['2 a', '17 a', '47 a', '102 b', '162 b', '282 b', '522 b'];
  expect(said(600, (second) => (second < 100 ? 'a' : 'b'))).toEqual(expected);
});

test('logs only a few lines while members come and go during startup', () => {
  const states = ['1 of 3', '2 of 3', '1 of 3', '3 of 3'];
  expect(said(60, (second) => states[Math.floor(second / 3) % 4]!)).toHaveLength(5);
  expect(said(60, (second) => `${second}`)).toHaveLength(3);
});
