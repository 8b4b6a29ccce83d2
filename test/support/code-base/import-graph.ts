/**
 * The imports within one package, type-only imports included, and their cycles. Tests and
 * `testing` folders are left out.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, posix, sep } from 'node:path';

/** Paths are relative to the package's `src`. */
export type Edge = readonly [from: string, to: string];

/** Returns the relative imports of all files under `src`: static, dynamic and re-exports. */
export function importGraph(src: string): Edge[] {
  const files = readdirSync(src, { recursive: true, encoding: 'utf8' })
    .map((path) => path.replaceAll(sep, '/'))
    .filter((path) => /\.tsx?$/.test(path) && !/\.test\.ts$|(?:^|\/)testing\//.test(path))
    .sort();
  const pattern = /(?:^(?:import|export)\s(?:[^'"]*?\sfrom\s)?|\bimport\()'(\.[^']+)'/gm;
  return files.flatMap((from) =>
    [...readFileSync(join(src, from), 'utf8').matchAll(pattern)].map(
      (match): Edge => [from, posix.join(posix.dirname(from), match[1]!)],
    ),
  );
}

/** Returns the top-level folder of `path`, with a trailing slash, or the top-level file itself. */
export function topLevelOf(path: string): string {
  return path.replace(/\/.*/, '/');
}

/**
 * Describes the cycles between files and between top-level folders, in which each top-level file
 * is a node of its own. Each line lists the imports that form one cycle.
 */
export function cyclesOf(edges: readonly Edge[]): string[] {
  return [...new Set([...cyclesBetween(edges, (path) => path), ...cyclesBetween(edges, topLevelOf)])];
}

/** Finds one cycle for each back edge of a depth-first search. */
function cyclesBetween(edges: readonly Edge[], nodeOf: (path: string) => string): string[] {
  const outgoing = new Map<string, Map<string, Edge>>();
  for (const edge of edges) {
    const [from, to] = [nodeOf(edge[0]), nodeOf(edge[1])];
    if (from !== to) outgoing.set(from, (outgoing.get(from) ?? new Map<string, Edge>()).set(to, edge));
  }
  const cycles: string[] = [];
  const visited = new Set<string>();
  const visit = (node: string, path: readonly Edge[]): void => {
    const start = path.findIndex(([from]) => nodeOf(from) === node);
    const cycle = start < 0 ? [] : path.slice(start);
    if (cycle.length > 0) cycles.push(cycle.map((edge) => edge.join(' → ')).join(', '));
    if (visited.has(node)) return;
    visited.add(node);
    for (const [next, edge] of outgoing.get(node) ?? []) visit(next, [...path, edge]);
  };
  for (const node of outgoing.keys()) visit(node, []);
  return cycles;
}
