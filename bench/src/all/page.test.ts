import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { checkIdleHost, type Figures, reusableSteps } from './figures.ts';
import { figuresPath, markerNames, pagePaths, withTables } from './page.ts';
import { origin, measurement as step } from './testing.ts';

const read = (path: string): string => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
const published = JSON.parse(read(figuresPath)) as Figures;

test.each(pagePaths)('%s matches the results file; `npm run bench -- page` regenerates it', (path) => {
  expect(read(path)).toBe(withTables(read(path), published));
  expect(read(path)).not.toMatch(/NaN|undefined|Infinity/);
});

test('publishes each table exactly once', () => {
  const markers = pagePaths.flatMap((path) => [...read(path).matchAll(/<!-- ([a-z-]+) -->/g)]);
  expect(markers.map(([, name]) => name).sort()).toEqual([...markerNames].sort());
});

test('shows latencies for one caller, rates for many, and memory in the README', () => {
  const result = { perSecond: 21_000.4, p50Ms: 0.456, p99Ms: 12, cpuMicros: 30, residentBytes: 250e6 };
  const results = { 'embedded-1': result, client: result };
  const callers = step({ rows: (['put-1', 'put-100', 'limiter'] as const).map((workload) => ({ workload, results })) });
  const page = withTables('before\n<!-- headline -->\nstale\n<!-- /headline -->\nafter', { callers });
  expect(page.split('\n').filter(Boolean)).toEqual([
    'before',
    '<!-- headline -->',
    '| load | embedded | client and `kvd` | etcd | Redis |',
    '| --- | --- | --- | --- | --- |',
    '| put, one caller | – | 0.46 ms | – | – |',
    '| put, 100 callers | – | 21,000/s | – | – |',
    '| memory per replica | – | 250 MB | – | – |',
    '<!-- /headline -->',
    'after',
  ]);
});

test('marks the tables of a step that drifted, and lists its probes and attempts', () => {
  const [usual, slow] = [
    { cpuMs: 40, syncMs: 0.5 },
    { cpuMs: 160, syncMs: 0.5 },
  ];
  const steady = step({ commands: ['steady'], probes: [usual, usual] });
  const drifted = step({ commands: ['drifted'], probes: [usual, slow] });
  const figures = { load: steady, pauses: { ...drifted, discarded: [drifted] } };
  const tableOf = (name: string): string => withTables(`<!-- ${name} -->\n<!-- /${name} -->`, figures);
  expect(tableOf('load')).not.toContain('drifted');
  expect(tableOf('pauses')).toContain("The host's speed drifted during this measurement");
  expect(tableOf('commands')).toContain(
    '| `steady` | 1.0 | 40 → 40 | 0.50 → 0.50 | 1 |\n| `drifted` | 1.0 | 40 → 160 | 0.50 → 0.50 | 2, drifted |',
  );
});

test('rejects results from more than one commit', () => {
  const figures = { callers: step(), reads: step({ origin: { ...origin, commit: '5678ef90' } }) };
  expect(() => withTables('', figures)).toThrow(
    'steps "callers" and "reads" have different commits: "abcd1234" and "5678ef90"',
  );
});

test('rejects results from a busy host', () => {
  expect(() => checkIdleHost({ load: step({ othersShare: 0.1 }) })).not.toThrow();
  expect(() => checkIdleHost({ load: step({ othersShare: 0.37 }) })).toThrow(
    'other processes used 37% of the CPU during step "load"',
  );
});

test('resumes with only the steps from the same commit, the same versions and an idle host', () => {
  const figures = {
    callers: step(),
    memory: step({ origin: { ...origin, commit: '5678ef90' } }),
    reads: step({ origin: { ...origin, versions: { ...origin.versions, node: '20.19.0' } } }),
    load: step({ othersShare: 0.37 }),
  };
  expect(reusableSteps(figures, origin)).toEqual({ callers: step() });
});
