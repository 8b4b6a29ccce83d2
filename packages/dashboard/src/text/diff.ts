/** Computes line-based diffs. */
import { diffArrays } from 'diff';

export interface DiffLine {
  readonly kind: 'same' | 'removed' | 'added';
  readonly text: string;
}

/** Limits the time of a diff. With more changed lines, all lines are reported as replaced. */
const changedLinesMax = 1_000;

export function diff(before: string, after: string): readonly DiffLine[] {
  const [old, fresh] = [before.split('\n'), after.split('\n')];
  const runs = diffArrays(old, fresh, { maxEditLength: changedLinesMax }) ?? [
    { value: old, removed: true, added: false },
    { value: fresh, removed: false, added: true },
  ];
  return runs.flatMap(({ value, removed, added }) =>
    value.map((text): DiffLine => ({ kind: removed ? 'removed' : added ? 'added' : 'same', text })),
  );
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
