/**
 * The arithmetic of spreading seats over zones. The empty string stands for an unknown zone, which
 * may be any of the others. See docs/internals/seats.md.
 */

export interface Zoned {
  readonly zone: string;
}

/** Returns the first candidate among those whose zones have the fewest seats. Unknown zones come last. */
export function leastRepresented<T extends Zoned>(candidates: readonly T[], seated: readonly Zoned[]): T | undefined {
  const rank = ({ zone }: Zoned): number => (zone === '' ? seated.length + 1 : seatsIn(zone, seated));
  const lowest = Math.min(...candidates.map(rank));
  return candidates.find((candidate) => rank(candidate) === lowest);
}

/** Returns the last of `removable` among those whose zones have the most seats. */
export function mostRepresented<T extends Zoned>(removable: readonly T[], seated: readonly Zoned[]): T | undefined {
  // An unknown zone may have another seat, so it ranks between the zones with one and with two.
  const rank = ({ zone }: Zoned): number => (zone === '' ? 1.5 : seatsIn(zone, seated));
  const highest = Math.max(...removable.map(rank));
  return removable.findLast((one) => rank(one) === highest);
}

/** Whether moving a seat from the fullest zone to that of `candidate` makes the spread more even. */
export function improvesSpread({ zone }: Zoned, seated: readonly Zoned[]): boolean {
  return zone !== '' && seated.some((one) => seatsIn(one.zone, seated) >= seatsIn(zone, seated) + 2);
}

/** Whether a quorum of `voterCount` remains after the loss of any one zone. */
export function survivesZoneLoss(available: readonly Zoned[], voterCount: number): boolean {
  const known = available.filter(({ zone }) => zone !== '');
  const fullest = Math.max(0, ...known.map(({ zone }) => seatsIn(zone, known)));
  return known.length - fullest > voterCount / 2;
}

function seatsIn(zone: string, seated: readonly Zoned[]): number {
  return zone === '' ? 0 : seated.filter((one) => one.zone === zone).length;
}
