import { describe, expect, test } from 'vitest';
import { loadOf, type PlacedGroup, placementObstacle, placementProblem } from './placement.ts';
import { type StandbySettings, standbyDefaults } from './settings.ts';

const settings = (changes: Partial<StandbySettings>): StandbySettings => ({ ...standbyDefaults, ...changes });
const at = (machine: string, phase?: string) => ({ machine, phase });

describe('placement eligibility', () => {
  const isNew = { machine: 'a', isActive: false };
  const isActive = { machine: 'a', isActive: true };

  test.each([
    [{ beside: ['db'] }, [at('a')], undefined, undefined],
    [{ beside: ['db'] }, [at('b')], 'db is not active there', 'db is not active there'],
    [{ beside: ['db'] }, [at('a', 'starting')], 'db is not active there', undefined],
    [{ beside: ['db'] }, [at('a', 'stopping')], 'db is not active there', 'db is not active there'],
    [{ apart: ['db'] }, [at('a')], 'db is active there', 'db is active there'],
    [{ apart: ['db'] }, [at('b')], undefined, undefined],
    [{ after: ['db'] }, [], 'db is not active yet', undefined],
    [{ after: ['db'] }, [at('b', 'starting')], 'db is not active yet', undefined],
    [{ after: ['db'] }, [at('b')], undefined, undefined],
  ])('with %j while db is %j', (changes, roles, before, later) => {
    const neighbours = new Map([['db', roles]]);
    expect(placementObstacle(settings(changes), neighbours, isNew)).toBe(before);
    expect(placementObstacle(settings(changes), neighbours, isActive)).toBe(later);
  });

  test('waits until the other groups have been read, unless it is already active', () => {
    const wish = settings({ apart: ['db'] });
    expect(placementObstacle(wish, new Map(), isNew)).toBe('it is not known yet where db is active');
    expect(placementObstacle(wish, new Map(), isActive)).toBeUndefined();
  });

  test('prefers the host with fewer of the groups to spread from', () => {
    const neighbours = new Map([
      ['x', [at('a'), at('b')]],
      ['y', [at('a')]],
      ['z', [at('b')]],
    ]);
    const wish = settings({ fewest: ['x', 'y'] });
    expect(['a', 'b', 'c'].map((machine) => loadOf(wish, neighbours, machine))).toEqual([2, 1, 0]);
  });
});

describe('placement validation', () => {
  const group = (changes: Partial<StandbySettings>, machines = ['a', 'b'], outdated: string[] = []): PlacedGroup => ({
    settings: settings(changes),
    machines,
    outdated,
  });

  test.each<[string, Record<string, PlacedGroup>]>([
    ['there is no group db', { web: group({ after: ['db'] }), db: group({}, []) }],
    ['web cannot name itself', { web: group({ after: ['web'] }) }],
    ['b runs an older kvctl', { web: group({ after: ['db'] }, ['a', 'b'], ['b']), db: group({}) }],
    [
      'each would wait for the next: web, db, disk, web',
      { web: group({ after: ['db'] }), db: group({ beside: ['disk'] }), disk: group({ after: ['web'] }) },
    ],
    [
      'disk cannot be both apart from web and on its machine',
      { web: group({ beside: ['db'] }), db: group({ beside: ['disk'] }), disk: group({ apart: ['web'] }) },
    ],
    ['web has 2 actives, and db, beside which', { web: group({ beside: ['db'], actives: 2 }), db: group({}) }],
    ['no machine belongs to both web and db', { web: group({ beside: ['db'] }), db: group({}, ['c']) }],
  ])('%s', (problem, groups) => {
    expect(placementProblem('web', new Map(Object.entries(groups)))).toContain(problem);
  });

  test('accepts satisfiable constraints', () => {
    const groups = { web: group({ beside: ['db'], after: ['disk'], apart: ['log'] }), db: group({}), disk: group({}) };
    expect(placementProblem('web', new Map(Object.entries({ ...groups, log: group({}) })))).toBeUndefined();
    expect(placementProblem('db', new Map(Object.entries(groups)))).toBeUndefined();
  });
});
