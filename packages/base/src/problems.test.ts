import { expect, test } from 'vitest';
import { type Problem, Problems } from './problems.ts';
import type { Logger } from './telemetry.ts';
import { silentLogger } from './telemetry.ts';
import { ManualClock } from './testing/index.ts';

const minuteMs = 60_000;

function setup() {
  const clock = new ManualClock();
  const lines: string[] = [];
  const write = (level: string) => (message: string, fields?: object) =>
    void lines.push(`${level} ${message} ${JSON.stringify(fields)}`);
  const logger: Logger = { ...silentLogger, info: write('info'), warn: write('warn'), error: write('error') };
  const problems = new Problems({ clock, logger });
  const report = (problem?: Problem): string[] => {
    problems.report('disk', problem);
    return lines.splice(0);
  };
  return { clock, problems, report };
}

const low: Problem = { level: 'warn', message: 'low', facts: { free: 9 } };
const full: Problem = { level: 'error', message: 'full', facts: { free: 1 } };

test('logs a problem when it starts, escalates, persists and is resolved, however often it is reported', () => {
  const { clock, problems, report } = setup();
  expect(report()).toEqual([]);
  expect(report(low)).toEqual(['warn low {"free":9}']);
  clock.advance(59 * minuteMs);
  expect(report({ ...low, facts: { free: 8 } })).toEqual([]);
  expect(problems.current).toEqual([{ ...low, facts: { free: 8 } }]);
  clock.advance(minuteMs);
  expect(report(low)).toEqual(['warn low {"free":9}']);
  expect(report(full)).toEqual(['error full {"free":1}']);
  clock.advance(10 * minuteMs);
  expect(report({ ...full, repeatMs: 11 * minuteMs })).toEqual([]);
  expect(report(full)).toEqual(['error full {"free":1}']);
  expect(report()).toEqual([`info solved: full {"afterMs":${70 * minuteMs}}`]);
  expect(problems.current).toEqual([]);
  clock.advance(minuteMs);
  expect(report({ ...low, solution: 'there is room' })).toEqual(['warn low {"free":9}']);
  expect(report()).toEqual(['info there is room {"afterMs":0}']);
  expect(report()).toEqual([]);
});

test('logs a problem again when its message changes', () => {
  const { clock, report } = setup();
  report(full);
  clock.advance(minuteMs);
  expect(report(low)).toEqual(['warn low {"free":9}']);
});

test('logs the resolution of a flapping problem at most once a minute, and always logs its return', () => {
  const { clock, report } = setup();
  const lines: string[] = [];
  for (let second = 0; second < 120; second++) {
    const isThere = second % 2 === 0;
    lines.push(...report(isThere ? low : undefined));
    if (isThere) expect(lines.at(-1)).toContain('warn low');
    clock.advance(1_000);
  }
  expect(lines.filter((line) => line.startsWith('warn'))).toHaveLength(3);
  expect(lines.filter((line) => line.startsWith('info'))).toHaveLength(2);
});
