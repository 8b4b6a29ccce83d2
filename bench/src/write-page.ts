/**
 * Regenerates the tables in docs/performance.md and docs/internals/benchmarks.md from
 * docs/internals/figures/figures.json.
 *
 *   npm run bench -- page [--from bench/results/figures.json]
 *
 * `--from` first merges the results of `npm run bench -- all` into that file. Results from a busy
 * host are rejected.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Figures } from './figures.ts';
import { figuresPath, pagePaths, withMeasurements, withTables } from './page.ts';
import { root } from './servers.ts';

const { values } = parseArgs({ options: { from: { type: 'string' } } });
const published = JSON.parse(readFileSync(join(root, figuresPath), 'utf8')) as Figures;
const measured = values.from === undefined ? {} : (JSON.parse(readFileSync(values.from, 'utf8')) as Partial<Figures>);
const figures = withMeasurements(published, measured);
const files = new Map([
  [figuresPath, `${JSON.stringify(figures, undefined, 1)}\n`],
  ...pagePaths.map((path) => [path, withTables(readFileSync(join(root, path), 'utf8'), figures)] as const),
]);
for (const [path, content] of files) {
  writeFileSync(join(root, path), content);
  process.stdout.write(`${path}\n`);
}
