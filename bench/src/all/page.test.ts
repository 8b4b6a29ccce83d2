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

test('replaces only the text between the markers', () => {
  const load = step({ commands: ['load --cold', 'load --tls'] });
  expect(
    withTables('before\n<!-- commands -->\nstale\n<!-- /commands -->\nafter', { load }).split('\n').filter(Boolean),
  ).toEqual([
    'before',
    '<!-- commands -->',
    '```sh',
    'npm run bench -- load --cold',
    'npm run bench -- load --tls',
    '```',
    '<!-- /commands -->',
    'after',
  ]);
});

test('marks the tables of a step that drifted', () => {
  const [usual, slow] = [
    { cpuMs: 40, syncMs: 0.5 },
    { cpuMs: 160, syncMs: 0.5 },
  ];
  const steady = step({ probes: [usual, usual] });
  const drifted = step({ probes: [usual, slow] });
  const figures = { load: steady, 'go-client': drifted };
  const tableOf = (name: string): string => withTables(`<!-- ${name} -->\n<!-- /${name} -->`, figures);
  expect(tableOf('load')).not.toContain('drifted');
  expect(tableOf('go-client')).toContain("The host's speed drifted during this measurement");
});

test('rejects results from more than one commit', () => {
  const figures = { callers: step(), reads: step({ origin: { ...origin, commit: '5678ef90' } }) };
  expect(() => withTables('', figures)).toThrow(
    'steps "callers" and "reads" have different commits: "abcd1234" and "5678ef90"',
  );
});

test('names the commit of a standalone step from another run, and judges its drift within that run', () => {
  const probes = (cpuMs: number) => Array(2).fill({ cpuMs, syncMs: 0.5 });
  const load = step({ probes: probes(40) });
  const page = '<!-- mtls -->\n<!-- /mtls -->';
  const mtls = step({ probes: probes(160), origin: { ...origin, commit: '5678ef90' } });
  expect(withTables(page, { load, mtls })).toContain('|\n\nMeasured separately on 2026-01-02, at commit 5678ef90');
  expect(withTables(page, { load, mtls: load })).not.toContain('separately');
});

test('attributes only the comparison with SQLite to its later run, although it is the first step', () => {
  const later = step({ origin: { ...origin, commit: '5678ef90' } });
  const figures = { sweep: later, load: step() };
  const commitsIn = (name: string) => withTables(`<!-- ${name} -->\n<!-- /${name} -->`, figures).match(/commit \w+/g);
  expect(['conditions', 'load', 'text-calls', 'headline'].map(commitsIn)).toEqual([
    ['commit abcd1234'],
    null,
    ['commit 5678ef90'],
    ['commit 5678ef90'],
  ]);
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
