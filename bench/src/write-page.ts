/**
 * Writes docs/internals/performance-figures.md and its plots from docs/internals/figures/figures.json:
 *
 *   npm run bench -- page [--from bench/results/figures.json]
 *
 * With `--from`, that file takes the place of the one under docs first, unless other programs
 * disturbed the run it is from.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Figures } from './figures.ts';
import { disturbanceOf, figuresName, pageOf } from './page.ts';
import { root } from './servers.ts';

const { values } = parseArgs({ options: { from: { type: 'string' } } });
const docs = join(root, 'docs', 'internals');
const kept = join(docs, figuresName);
const figures = JSON.parse(readFileSync(values.from ?? kept, 'utf8')) as Figures;
const disturbance = disturbanceOf(figures);
if (values.from !== undefined && disturbance !== undefined) {
  process.stderr.write(`bench:page: ${disturbance}\n`);
  process.exit(1);
}
mkdirSync(join(docs, 'figures'), { recursive: true });
if (values.from !== undefined) writeFileSync(kept, readFileSync(values.from));
for (const [name, content] of pageOf(figures)) {
  writeFileSync(join(docs, name), content);
  process.stdout.write(`${join('docs', 'internals', name)}\n`);
}
