/** Samples the mechanical mutants of some lines, which Stryker's instrumenter generates. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Lines } from '../../sim/changed-lines.ts';
import type { Mutation } from '../bug.ts';

export interface GeneratedMutant extends Mutation {
  readonly offset: number;
}

/** The part of Stryker's API that is used here. Lines and columns start at 0. */
interface Instrumenter {
  instrument(files: readonly object[], options: object): Promise<{ readonly mutants: readonly StrykerMutant[] }>;
}

interface StrykerMutant {
  readonly id: string;
  readonly location: Readonly<Record<'start' | 'end', { readonly line: number; readonly column: number }>>;
  readonly mutatorName: string;
  readonly replacement: string;
  readonly status?: string;
}

/** Most strings are messages, whose wording is not behavior. */
const excludedMutations = ['StringLiteral'];
const silent = { debug() {}, info() {}, warn() {}, isDebugEnabled: () => false };

/** Returns all mutants that start on one of the lines. */
export async function generateMutants(root: string, lines: Lines): Promise<GeneratedMutant[]> {
  const stryker = createRequire(import.meta.url)('@stryker-mutator/instrumenter');
  const instrumenter: Instrumenter = new stryker.Instrumenter(silent);
  const generated: GeneratedMutant[] = [];
  for (const [file, numbers] of lines) {
    const content = readFileSync(join(root, file), 'utf8');
    const lineOffsets = [0, ...[...content.matchAll(/\n/g)].map(({ index }) => index + 1)];
    const { mutants } = await instrumenter.instrument([{ name: file, content, mutate: true }], {
      plugins: null,
      excludedMutations,
      ignorers: [],
    });
    for (const { id, location, mutatorName, replacement, status } of mutants) {
      const { start, end } = location;
      if (status === 'Ignored' || !numbers.includes(start.line + 1)) continue;
      const offset = lineOffsets[start.line]! + start.column;
      const from = content.slice(offset, lineOffsets[end.line]! + end.column);
      // Another logical operator has another precedence.
      const to = mutatorName === 'LogicalOperator' ? `(${replacement})` : replacement;
      const fault = `${excerpt(from)} becomes ${excerpt(to)}`;
      generated.push({ id: `${file}:${start.line + 1}#${id}`, fault, file, offset, from, to });
    }
  }
  return generated;
}

function excerpt(code: string): string {
  return `\`${code.replace(/\s+/g, ' ').replace(/^(.{80}).+/, '$1…')}\``;
}
