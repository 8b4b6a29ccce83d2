/** Selects the code whose coverage `npm run sim` measures, and describes what the seeds have missed. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import { isSource, type Lines } from './changed-lines.ts';
import { type Unit, unitAround, unitsOf, unitsOfFile } from './code-coverage.ts';
import type { CodePoint } from './hits.ts';
import type { Reach } from './reach.ts';

export interface SourcePoint extends CodePoint {
  readonly line: number;
  readonly kind: Unit['kind'] | undefined;
}

const packageNames = ['client', 'recipes', 'server', 'formation', 'fleet', 'quorate', 'standby'];

/** Returns the units that start on a changed line or continue on it. */
export function changedPoints(root: string, lines: Lines): SourcePoint[] {
  return [...lines].flatMap(([file, numbers]) => {
    const text = readFileSync(join(root, file), 'utf8');
    const units = unitsOf(text);
    const changed = new Set(numbers);
    const points = new Map<number | undefined, SourcePoint>();
    const add = (unit: number | undefined, line: number): void => {
      if (!points.has(unit)) points.set(unit, { file, unit, line, kind: units[unit ?? -1]?.kind });
    };
    for (const [unit, { line }] of units.entries()) if (changed.has(line)) add(unit, line);
    let offset = 0;
    for (const [i, line] of text.split('\n').entries()) {
      const start = offset + line.search(/\S/);
      const isCode = !/^\s*(?:$|\/[/*]|\*[ /]|\*$)/.test(line);
      if (changed.has(i + 1) && isCode) add(unitAround(units, start, start + 1), i + 1);
      offset += line.length + 1;
    }
    return [...points.values()];
  });
}

/** Returns all units of the packages in {@link coverageTable}. */
export function packagePoints(root: string): SourcePoint[] {
  const files = packageNames.flatMap((name) =>
    readdirSync(join(root, 'packages', name, 'src'), { recursive: true, encoding: 'utf8' }).map(
      (file) => `packages/${name}/src/${file.replaceAll(sep, '/')}`,
    ),
  );
  return files
    .filter(isSource)
    .sort()
    .flatMap((file) => unitsOfFile(root, file).map(({ line, kind }, unit) => ({ file, unit, line, kind })));
}

/** Lists the lines with a unit that never ran, one file per element. */
export function unreachedLines(points: readonly SourcePoint[], reach: Reach): string[] {
  const missed = points.filter((point) => point.unit !== undefined && !reach.has(point));
  return [...new Set(missed.map(({ file }) => file))].map((file) => {
    if (!reach.has({ file, unit: undefined })) return `${file}: never runs`;
    const lines = new Set(missed.filter((point) => point.file === file).map(({ line }) => line));
    return `${file}: ${[...lines].sort((a, b) => a - b).join(' ')}`;
  });
}

export function coverageTable(points: readonly SourcePoint[], reach: Reach): string {
  const share = (name: string, kind: Unit['kind']): string => {
    const all = points.filter((point) => point.kind === kind && point.file.startsWith(`packages/${name}/`));
    const percent = (100 * all.filter((point) => reach.has(point)).length) / all.length;
    return `${percent.toFixed(0)}% of ${all.length.toLocaleString('en-US')}`;
  };
  const rows = packageNames.map((name) => `| \`${name}\` | ${share(name, 'function')} | ${share(name, 'block')} |`);
  return ['| package | functions | blocks |', '|---|---|---|', ...rows].join('\n');
}
