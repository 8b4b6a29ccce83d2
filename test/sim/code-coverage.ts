/**
 * Measures coverage with probes, which a plugin inserts into selected source files. Unlike V8's
 * coverage, they need no source maps, work in vitest too, and are cheap to read after every seed.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseAst } from 'rolldown/parseAst';
import type { SourcePlugin } from '../bugs/bug.ts';

/** A function body, a conditional block (a branch, a case, a loop body or a catch), or another statement. */
export interface Unit {
  readonly kind: 'function' | 'block' | 'statement';
  /** The offsets [start, end) in the source text. */
  readonly start: number;
  readonly end: number;
  /** The line on which it starts, from 1. */
  readonly line: number;
  /** Decides the syntax of its probe. */
  readonly form: 'braces' | 'listed statement' | 'lone statement' | 'expression';
}

interface SyntaxNode {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly [field: string]: unknown;
}

const blockFields: Readonly<Record<string, readonly string[]>> = {
  IfStatement: ['consequent', 'alternate'],
  ConditionalExpression: ['consequent', 'alternate'],
  LogicalExpression: ['right'],
  CatchClause: ['body'],
  ForStatement: ['body'],
  ForInStatement: ['body'],
  ForOfStatement: ['body'],
  WhileStatement: ['body'],
};
const functionTypes = ['FunctionDeclaration', 'FunctionExpression', 'ArrowFunctionExpression'];

/** Lists the units of a TypeScript module in source order, each before those that it contains. */
export function unitsOf(text: string): Unit[] {
  const units: Omit<Unit, 'line'>[] = [];
  const add = (kind: Unit['kind'], node: SyntaxNode, form = formOf(node)): void =>
    void units.push({ kind, form, start: node.start, end: node.end });
  const visit = (node: SyntaxNode): void => {
    if (functionTypes.includes(node.type)) for (const body of nodesIn(node['body'])) add('function', body);
    for (const block of (blockFields[node.type] ?? []).flatMap((field) => nodesIn(node[field]))) add('block', block);
    if (node.type === 'BlockStatement')
      for (const one of nodesIn(node['body'])) add('statement', one, 'listed statement');
    if (node.type === 'SwitchCase')
      for (const [i, one] of nodesIn(node['consequent']).entries())
        add(i === 0 ? 'block' : 'statement', one, 'listed statement');
    for (const child of Object.values(node).flatMap(nodesIn)) visit(child);
  };
  visit(parseAst(text, { lang: 'ts' }) as unknown as SyntaxNode);
  let [line, offset] = [1, 0];
  return units
    .sort((a, b) => a.start - b.start || b.end - a.end)
    .map((unit) => {
      for (; offset < unit.start; offset++) if (text[offset] === '\n') line++;
      return { ...unit, line };
    });
}

export function unitsOfFile(root: string, file: string): Unit[] {
  return unitsOf(readFileSync(join(root, file), 'utf8'));
}

/** Returns the index of the innermost unit that contains [start, end), or undefined at the top level. */
export function unitAround(units: readonly Unit[], start: number, end: number): number | undefined {
  const index = units.findLastIndex((unit) => unit.start <= start && end <= unit.end);
  return index < 0 ? undefined : index;
}

/** Returns a plugin that adds probes to `files`, which are relative to `root`. `takeHits` reads them. */
export function probePlugin(root: string, files: readonly string[]): SourcePlugin {
  const byPath = new Map(files.map((file) => [join(root, file), file]));
  return {
    name: 'probes',
    enforce: 'pre',
    transform: (source, path) => (byPath.has(path) ? withProbes(byPath.get(path)!, source) : undefined),
  };
}

/** Makes each unit set its flag when it starts. Line numbers stay the same. */
export function withProbes(file: string, text: string): string {
  const units = unitsOf(text);
  const openings: [offset: number, code: string][] = [];
  const closings: typeof openings = [];
  for (const [i, { form, start, end }] of units.entries()) {
    const probe = `__hits[${i}] = 1`;
    if (form === 'braces') openings.push([start + 1, `${probe};`]);
    else if (form === 'listed statement') openings.push([start, `${probe};`]);
    else {
      openings.push([start, form === 'expression' ? `(${probe},` : `{${probe};`]);
      closings.unshift([end, form === 'expression' ? ')' : '}']);
    }
  }
  let result = `const __hits = ((globalThis.__probes ??= {})[${JSON.stringify(file)}] ??= new Uint8Array(${units.length}));`;
  let copied = 0;
  for (const [offset, code] of [...closings, ...openings].sort(([a], [b]) => a - b)) {
    result += text.slice(copied, offset) + code;
    copied = offset;
  }
  return result + text.slice(copied);
}

function formOf({ type }: SyntaxNode): Unit['form'] {
  if (type === 'BlockStatement') return 'braces';
  return type.endsWith('Statement') ? 'lone statement' : 'expression';
}

function nodesIn(value: unknown): SyntaxNode[] {
  if (Array.isArray(value)) return value.flatMap(nodesIn);
  return typeof value === 'object' && value !== null && 'type' in value ? [value as SyntaxNode] : [];
}
