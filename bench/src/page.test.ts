import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { Figures } from './figures.ts';
import { figuresPath, pagePaths, stepNames, withMeasurements, withTables } from './page.ts';
import type { Row } from './report.ts';

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
const published = JSON.parse(read(figuresPath)) as Figures;

test.each(pagePaths)('%s matches the results file; `npm run bench -- page` regenerates it', (path) => {
  expect(read(path)).toBe(withTables(read(path), published));
  expect(read(path)).not.toMatch(/NaN|undefined|Infinity/);
});

test('publishes each measurement exactly once', () => {
  const markers = pagePaths.flatMap((path) => [...read(path).matchAll(/<!-- ([a-z-]+) -->/g)]);
  expect(markers.map(([, name]) => name).sort()).toEqual([...stepNames, 'conditions'].sort());
  expect(stepNames).toEqual(expect.arrayContaining(Object.keys(published)));
});

test('labels a rerun step with its own commit and command, and leaves other steps unchanged', () => {
  const common = { p50Ms: 1, cpuMicrosPerOperation: 1, diskBytes: 1 };
  const row: Row = {
    ...{ members: 3, operation: 'put', callers: 100, over: 'leader', valueBytes: 4_096, watchers: 0 },
    figures: {
      kvd: { ...common, perSecond: 3_000, p99Ms: 2.5, residentBytes: 900e6 },
      etcd: { ...common, perSecond: 2_000, p99Ms: 12, residentBytes: 300e6 },
    },
    throughputRatio: 1.5,
    p99Ratio: 2.5 / 12,
  };
  const load = { ...published.load, commit: 'abcd1234', versions: { kvd: '1.2.3' }, commands: ['--tls'], rows: [row] };
  const figures = withMeasurements(published, { load });
  const page = withTables('before\n<!-- load -->\nstale\n<!-- /load -->\nafter', figures);
  expect(page.split('\n').filter(Boolean)).toEqual([
    'before',
    '<!-- load -->',
    '| members | operation | callers | requests/s | ratio | p99 (ms) | RSS per member (MB) |',
    '| --- | --- | --- | --- | --- | --- | --- |',
    '| 3 | put, 4 KiB | 100 | 3,000 / 2,000 | 1.50× | 2.5 / 12 | 300 / 100 |',
    'Version 1.2.3, commit abcd1234: `npm run bench -- --tls`',
    '<!-- /load -->',
    'after',
  ]);
  expect(figures).toEqual({ ...published, load });
});

test('rejects results from a busy host', () => {
  const merge = (othersShare: number) => () =>
    withMeasurements(published, { load: { ...published.load, othersShare } });
  expect(merge(0.1)).not.toThrow();
  expect(merge(0.37)).toThrow('other processes used 37% of the CPU during step "load"');
});
