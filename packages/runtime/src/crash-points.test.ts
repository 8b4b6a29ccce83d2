import { crashPointNames } from '@quorate/base';
import { describe, expect, test } from 'vitest';
import { armCrashPoints, CrashPointError } from './crash-points.ts';

function armed(spec: string | undefined): { hit(name: (typeof crashPointNames)[number]): void; deaths(): number } {
  let deaths = 0;
  const points = armCrashPoints(spec, () => deaths++);
  return { hit: (name) => points.hit(name), deaths: () => deaths };
}

describe('crash points', () => {
  test.each([undefined, ''])('do nothing when unarmed (%s)', (spec) => {
    const points = armed(spec);
    for (const name of crashPointNames) points.hit(name);
    expect(points.deaths()).toBe(0);
  });

  test.each(crashPointNames)('%s kills the process on its first hit, and other points do not', (name) => {
    const points = armed(name);
    for (const other of crashPointNames) if (other !== name) points.hit(other);
    expect(points.deaths()).toBe(0);
    points.hit(name);
    expect(points.deaths()).toBe(1);
  });

  test('name:n kills the process on the nth hit only', () => {
    const points = armed('walBeforeAppend:3');
    const deathsAfter = [1, 2, 3, 4].map(() => {
      points.hit('walBeforeAppend');
      return points.deaths();
    });
    expect(deathsAfter).toEqual([0, 0, 1, 1]);
  });

  test.each(['nonsense', 'walBeforeAppend:0', 'walBeforeAppend:x', 'walBeforeAppend:1:2', 'walBeforeAppend:'])(
    'rejects %s',
    (spec) => {
      expect(() => armCrashPoints(spec)).toThrow(CrashPointError);
    },
  );
});
