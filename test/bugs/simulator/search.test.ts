/** Checks how the runner of planted bugs classifies failures, with stand-ins for the simulator. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { search } from './search.ts';
import { type Outcome, runProgram, type Simulator } from './simulator-process.ts';

describe('search', () => {
  /** Each seed takes `seedSeconds`. `kindOf` also learns whether the seed is the process's first. */
  function simulator(kindOf: (seed: number, isFirst: boolean) => 'violation' | 'hang' | false, seedSeconds = 1) {
    const run: Simulator = async ({ first, count, cpuSecondsMax }) => {
      for (let seed = first; ; seed++) {
        const outcome = { seed, cpuSeconds: (seed - first + 1) * seedSeconds };
        const kind = kindOf(seed, seed === first);
        if (kind !== false) return { ...outcome, failure: { kind, text: kind } };
        if (seed === first + count - 1 || outcome.cpuSeconds >= cpuSecondsMax) return outcome;
      }
    };
    return run;
  }

  async function result(withBug: Simulator, withoutBug = simulator(() => false)) {
    const unexplained: number[] = [];
    const onUnexplained = (seed: number): void => void unexplained.push(seed);
    const outcome = await search({ withBug, withoutBug, firstSeed: 1, cpuSecondsMax: 10, onUnexplained });
    return { seed: outcome.seed, cpuSeconds: outcome.cpuSeconds, isFound: outcome.failure !== undefined, unexplained };
  }

  test('skips a seed that also fails without the bug, and charges its CPU time', async () => {
    const withBug = simulator((seed) => (seed === 3 || seed === 7) && 'violation');
    const withoutBug = simulator((seed) => seed === 3 && 'violation');
    expect(await result(withBug, withoutBug)).toEqual({ seed: 7, cpuSeconds: 7, isFound: true, unexplained: [3] });
  });

  test('does not count a failure that its seed does not reproduce, or one after the limit', async () => {
    const withBug = simulator((seed, isFirst) => ((seed === 3 && !isFirst) || seed === 11) && 'violation');
    expect(await result(withBug)).toEqual({ seed: 10, cpuSeconds: 10, isFound: false, unexplained: [3] });
  });

  test('counts a hang only if the seed is fast without the bug', async () => {
    const withBug = simulator((seed) => seed === 2 && 'hang');
    const slow = simulator(() => false, 20);
    expect([(await result(withBug)).isFound, (await result(withBug, slow)).isFound]).toEqual([true, false]);
  });
});

describe('runProgram', () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-planted-test-'));
  afterAll(() => rmSync(directory, { recursive: true }));

  function run(body: string): Promise<Outcome> {
    const program = join(directory, 'program.cjs');
    const prelude = `const report = (progress) => require('node:fs').writeSync(3, JSON.stringify(progress) + '\\n');`;
    writeFileSync(program, prelude + body);
    return runProgram(process.execPath, program, { first: 5, count: 9, cpuSecondsMax: 10, hangSeconds: 4 });
  }

  const start = 'report({ seed: 5, cpuSeconds: 1 });';

  test.each([
    ['a violation', `report({ violation: 'stale read', cpuSeconds: 2 });`, { kind: 'violation', text: 'stale read' }],
    ['an infinite loop', 'report({ cpuSeconds: 6 }); for (;;);', { kind: 'hang', text: expect.any(String) }],
    ['a crash', `throw new RangeError('deep');`, { kind: 'crash', text: 'the simulator crashed: RangeError: deep' }],
    ['no failure after the limit', `report({ violation: 'late', cpuSeconds: 11 }); for (;;);`, undefined],
  ])('reports %s', async (_, body, expected) => {
    const { seed, failure } = await run(start + body);
    expect({ seed, failure }).toEqual({ seed: 5, failure: expected });
  });

  test('rejects if the program does not load', async () => {
    await expect(run(`throw new Error('broken bundle');`)).rejects.toThrow('broken bundle');
  });
});
