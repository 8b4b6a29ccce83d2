import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { pagePath, type Rows, rowsPath, withResults } from './page.ts';
import { batchesOf, planSteps } from './plan.ts';
import { StepResult } from './results.ts';
import { steps } from './steps.ts';

test('publishes only the chosen tallies', () => {
  const result = new StepResult({ tallies: ['clusters'] });
  result.addOutput('tally {"clusters":2,"pages read":7}\n');
  expect(String(result)).toBe('passed; 2 clusters');
});

test('sums the tallies of all batches, quotes summaries and ignores other lines', () => {
  const result = new StepResult();
  result.addOutput('other\ntally {"kills":4000,"recovery":[300,200]}\ntally broken\n\n9 passed, 0 failed, 2 skipped\n');
  result.addOutput(' stdout | tally {"kills":2,"recovery":[4000]}\nsummary 3 of 4\n1 passed, 0 failed, 0 skipped\n');
  expect(String(result)).toBe(
    'passed; 3 of 4; 4,002 kills, 2 tests skipped; recovery: p50 300 ms, p90 4000 ms, maximum 4000 ms in 3 samples',
  );
  result.failures.push('SEED=7 npm test');
  expect(String(result)).toMatch(/^failed: `SEED=7 npm test`; 3 of 4/);
});

test('the verdict shows skipped tests and failures', () => {
  const result = new StepResult();
  result.addOutput('9 passed, 0 failed, 0 skipped\n');
  expect(result.verdict).toBe('passed');
  result.addOutput('8 passed, 0 failed, 1 skipped\n');
  expect(result.verdict).toBe('passed, with skipped tests');
  result.failures.push('npm run sim');
  expect(result.verdict).toBe('failed');
});

test.each(['planted', 'mutants'])('%s reports a score, and never that it passed', (id) => {
  const result = new StepResult(steps.find((step) => step.id === id));
  result.addOutput('fleet: found 0 of 4\nsummary found 0 of 24\n');
  expect([result.verdict, String(result)]).toEqual([undefined, 'found 0 of 24']);
  result.failures.push('run');
  expect([result.verdict, String(result)]).toEqual(['failed', 'failed: `run`; found 0 of 24']);
});

test('the page shows each result with its sample size and its commit', () => {
  const commit = '4321abcd (1.0.0), 2027-01-05';
  const run = `commit ${commit}; 4 cores (EPYC)`;
  const page = withResults('<!-- results -->\n<!-- /results -->', {
    kills: { result: 'failed: `run`; 42 kills', argument: 'kills=40', run },
    raft: { result: 'passed', argument: 'raft=2000', run },
    planted: { result: 'found 3 of 9', argument: 'planted=60', run },
  });
  const rowOf = (name: string): string | undefined => page.split('\n').find((line) => line.startsWith(`| ${name} |`));
  expect(rowOf('processes killed under load')).toContain(`| **failed**: \`run\`; 42 kills | ${commit} |`);
  expect(rowOf('randomized Raft histories')).toContain(`| passed; histories: 2,000 | ${commit} |`);
  expect(rowOf('planted bugs')).toContain(`| found 3 of 9 | ${commit} |`);
  expect(rowOf('disk faults and power failures')).toContain('| not run |');
});

test('the published page matches the results file; REWRITE=1 regenerates it', () => {
  const inRepository = (path: string): URL => new URL(`../../${path}`, import.meta.url);
  const page = readFileSync(inRepository(pagePath), 'utf8');
  const expected = withResults(page, JSON.parse(readFileSync(inRepository(rowsPath), 'utf8')) as Rows);
  if (process.env['REWRITE'] === '1') writeFileSync(inRepository(pagePath), expected);
  expect(readFileSync(inRepository(pagePath), 'utf8')).toBe(expected);
});

describe('batches', () => {
  function batches(argument: string, batchesInTime = Number.POSITIVE_INFINITY): number[][] {
    const found: number[][] = [];
    const [planned] = planSteps([argument], Number.isFinite(batchesInTime));
    for (const { seed, size } of batchesOf(planned!, { seed: 7, jobs: 2 }, () => found.length >= batchesInTime)) {
      found.push([seed, size]);
    }
    return found;
  }

  test('cover the size with consecutive seeds', () => {
    expect(batches('raft=2500').join(' ')).toBe('7,1000 1007,1000 2007,500');
    expect(batches('raft').join(' ')).toBe('7,1000');
    expect(batches('planted=90').join(' ')).toBe('7,90');
  });

  test('stop at the time limit, but never before the first', () => {
    expect(batches('raft', 2).join(' ')).toBe('7,1000 1007,1000');
    expect(batches('raft=5000', 0).join(' ')).toBe('7,1000');
    expect(batches('planted', 2).join(' ')).toBe('7,60');
  });

  test.each(['unknown', 'raft=', 'raft=0', 'raft=1.5', 'kubernetes=2'])('are rejected for %s', (argument) => {
    expect(() => batches(argument)).toThrow();
  });
});

test('the test files of all steps exist', () => {
  const files = steps.flatMap((step) => step.command({ seed: 1, size: 1, jobs: 1 }).match(/\S+\.test\.ts/g) ?? []);
  expect(files.length).toBeGreaterThan(0);
  expect(files.filter((file) => !existsSync(new URL(`../../${file}`, import.meta.url)))).toEqual([]);
});

test('a step scales its test to the requested size', () => {
  const commands = steps.map((step) => step.command({ seed: 1, size: 1, jobs: 1 }));
  const matches = commands.flatMap((command) => [...command.matchAll(/QUORATE_SCALE=(0\.\d+) .*? (\S+\.test\.ts)/g)]);
  expect(matches.length).toBeGreaterThan(0);
  for (const [, scale, file] of matches) {
    const source = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');
    expect(source.replaceAll('_', ''), file).toContain(`scaled(${Math.round(1 / Number(scale))})`);
  }
});
