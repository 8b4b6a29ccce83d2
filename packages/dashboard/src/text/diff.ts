/** Computes line-based diffs. */

export interface DiffLine {
  readonly kind: 'same' | 'removed' | 'added';
  readonly text: string;
}

/** Above this many line pairs, the whole changed region is reported as replaced. */
const pairsMax = 4_000_000;

export function diff(before: string, after: string): readonly DiffLine[] {
  const [old, fresh] = [before.split('\n'), after.split('\n')];
  let start = 0;
  while (start < old.length && start < fresh.length && old[start] === fresh[start]) start++;
  let end = 0;
  while (end < old.length - start && end < fresh.length - start && old.at(-1 - end) === fresh.at(-1 - end)) end++;
  const same = (lines: readonly string[]): DiffLine[] => lines.map((text) => ({ kind: 'same', text }));
  return [
    ...same(old.slice(0, start)),
    ...changed(old.slice(start, old.length - end), fresh.slice(start, fresh.length - end)),
    ...same(old.slice(old.length - end)),
  ];
}

/** Diffs two regions by their longest common subsequence. */
function changed(old: readonly string[], fresh: readonly string[]): readonly DiffLine[] {
  const removed = (text: string): DiffLine => ({ kind: 'removed', text });
  const added = (text: string): DiffLine => ({ kind: 'added', text });
  if (old.length * fresh.length > pairsMax) return [...old.map(removed), ...fresh.map(added)];
  const width = fresh.length + 1;
  const common = new Uint32Array((old.length + 1) * width);
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = fresh.length - 1; j >= 0; j--) {
      common[i * width + j] =
        old[i] === fresh[j]
          ? common[(i + 1) * width + j + 1]! + 1
          : Math.max(common[(i + 1) * width + j]!, common[i * width + j + 1]!);
    }
  }
  const lines: DiffLine[] = [];
  let [i, j] = [0, 0];
  while (i < old.length || j < fresh.length) {
    if (i < old.length && j < fresh.length && old[i] === fresh[j]) {
      lines.push({ kind: 'same', text: old[i++]! });
      j++;
    } else if (j >= fresh.length || (i < old.length && common[(i + 1) * width + j]! >= common[i * width + j + 1]!)) {
      lines.push(removed(old[i++]!));
    } else lines.push(added(fresh[j++]!));
  }
  return lines;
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
