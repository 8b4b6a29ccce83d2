/**
 * Regenerates the tables in the README, docs/performance.md and docs/internals/benchmarks.md from
 * docs/internals/figures/figures.json.
 *
 *   npm run bench -- page [--from bench/results/figures.json]
 *
 * `--from` first replaces that file, for example with the steps that an incomplete run of `all` has
 * saved. Results from more than one commit or from a busy host are rejected.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../common/results.ts';
import { checkIdleHost, type Figures } from './figures.ts';
import { figuresPath, writePages } from './page.ts';

const { values } = parseArgs({ options: { from: { type: 'string', default: join(root, figuresPath) } } });
const figures = JSON.parse(readFileSync(values.from, 'utf8')) as Figures;
checkIdleHost(figures);
writePages(figures, root);
