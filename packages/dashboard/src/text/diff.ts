/** Computes line-based diffs. */
import { diffArrays } from 'diff';
import { type ByteString, toText } from './bytes.ts';
import { hexLines } from './hex.ts';
import { indented } from './json.ts';

export interface DiffLine {
  readonly kind: 'same' | 'removed' | 'added';
  readonly text: string;
  /** The first position at which the line differs from the one that it replaces or is replaced by, or else 0. */
  readonly differsAt: number;
}

/** Limits the time of a diff. With more changed lines, all lines are reported as replaced. */
const changedLinesMax = 1_000;

export function diff(before: string, after: string): readonly DiffLine[] {
  const [old, fresh] = [before.split('\n'), after.split('\n')];
  const runs = diffArrays(old, fresh, { maxEditLength: changedLinesMax }) ?? [
    { value: old, removed: true, added: false },
    { value: fresh, removed: false, added: true },
  ];
  return runs.flatMap(({ value, removed, added }, i) => {
    const kind = removed ? 'removed' : added ? 'added' : 'same';
    const other = runs[removed ? i + 1 : i - 1];
    const counterparts = (removed && other?.added) || (added && other?.removed) ? other.value : [];
    return value.map((text, j): DiffLine => ({ kind, text, differsAt: commonLength(text, counterparts[j] ?? '') }));
  });
}

/**
 * Prepares two values for {@link diff}. Binary data becomes a hex dump. JSON is indented unless
 * the values differ in their style of whitespace, or in nothing but whitespace.
 */
export function comparableTexts(before: ByteString, after: ByteString): readonly [string, string] {
  const [old, fresh] = [toText(before), toText(after)];
  if (old === undefined || fresh === undefined) return [hexLines(before), hexLines(after)];
  const [oldJson, freshJson] = [indented(old), indented(fresh)];
  if (oldJson === undefined || freshJson === undefined) return [old, fresh];
  return oldJson !== freshJson && spacingOf(old) === spacingOf(fresh) ? [oldJson, freshJson] : [old, fresh];
}

/** Lists the kinds of whitespace between the tokens of JSON, each with the punctuation before it. */
function spacingOf(json: string): string {
  const spaces = json.replace(/"(?:[^"\\]|\\.)*"/g, '0').match(/[,:[{]?\s+/g);
  return [...new Set(spaces)].sort().join('|');
}

function commonLength(one: string, other: string): number {
  let length = 0;
  while (length < one.length && one[length] === other[length]) length++;
  return length;
}

/** Minimum number of unchanged lines that are worth collapsing. */
const foldedMin = 3;

/**
 * Keeps the changes and `around` lines of context. A number stands for a run of collapsed lines.
 */
export function collapseUnchanged(lines: readonly DiffLine[], around = 2): readonly (DiffLine | number)[] {
  const shown: (DiffLine | number)[] = [];
  let far: DiffLine[] = [];
  const endFar = (): void => {
    if (far.length >= foldedMin) shown.push(far.length);
    else shown.push(...far);
    far = [];
  };
  lines.forEach((line, i) => {
    const isNear = lines.slice(Math.max(0, i - around), i + around + 1).some(({ kind }) => kind !== 'same');
    if (!isNear) {
      far.push(line);
      return;
    }
    endFar();
    shown.push(line);
  });
  endFar();
  return shown;
}
