/**
 * Placement constraints between groups: colocation, anti-affinity, start order and spread. Pure.
 */
import type { StandbySettings } from './settings.ts';

/** The settings that refer to other groups. */
export type PlacementSettings = Pick<StandbySettings, 'beside' | 'apart' | 'after' | 'fewest'>;

/** An active role of another group. */
export interface NeighbourRole {
  readonly machine: string;
  /**
   * `starting` until its program is ready, and `stopping` while it waits for colocated groups to
   * stop.
   */
  readonly phase: string | undefined;
}

/** Active roles by group. Groups that have not been read yet are absent. */
export type Neighbours = ReadonlyMap<string, readonly NeighbourRole[]>;

const relations = ['beside', 'apart', 'after', 'fewest'] as const satisfies readonly (keyof PlacementSettings)[];

/** Lists the groups that the settings refer to. */
export function neighboursIn(settings: PlacementSettings): string[] {
  return [...new Set(relations.flatMap((relation) => settings[relation]))];
}

/**
 * Explains why a host may not be active; undefined if it may. A host that is already active ignores
 * `after`, and stays active while the other groups have not been read.
 */
export function placementObstacle(
  settings: PlacementSettings,
  neighbours: Neighbours,
  { machine, isActive }: { readonly machine: string; readonly isActive: boolean },
): string | undefined {
  const { beside, apart, after } = settings;
  const unread = [...beside, ...apart, ...after].find((group) => !neighbours.has(group));
  if (unread !== undefined) return isActive ? undefined : `it is not known yet where ${unread} is active`;
  const isReady = ({ phase }: NeighbourRole): boolean => phase === undefined || (isActive && phase === 'starting');
  const missing = beside.find(
    (group) => !neighbours.get(group)!.some((role) => role.machine === machine && isReady(role)),
  );
  if (missing !== undefined) return `${missing} is not active there`;
  const disturbing = apart.find((group) => neighbours.get(group)!.some((role) => role.machine === machine));
  if (disturbing !== undefined) return `${disturbing} is active there`;
  const first = isActive ? undefined : after.find((group) => !neighbours.get(group)!.some(isReady));
  return first === undefined ? undefined : `${first} is not active yet`;
}

/** Counts the active roles that the groups in `spread` have on a host. */
export function loadOf({ fewest }: PlacementSettings, neighbours: Neighbours, machine: string): number {
  const roles = fewest.flatMap((group) => neighbours.get(group) ?? []);
  return roles.filter((role) => role.machine === machine).length;
}

/** The information about a group that is needed to validate placement settings. */
export interface PlacedGroup {
  readonly settings: StandbySettings;
  /** Names of current and former members. */
  readonly machines: readonly string[];
  /** Current members whose version does not support placement settings. */
  readonly outdated: readonly string[];
}

/**
 * Explains why the settings of `group` cannot be satisfied; undefined if they can. `groups`
 * contains every group that it refers to, directly or indirectly.
 */
export function placementProblem(group: string, groups: ReadonlyMap<string, PlacedGroup>): string | undefined {
  const own = groups.get(group)!;
  const named = neighboursIn(own.settings);
  if (named.length === 0) return undefined;
  if (named.includes(group)) return `${group} cannot name itself`;
  const unknown = named.find((one) => (groups.get(one)?.machines.length ?? 0) === 0);
  if (unknown !== undefined) return `there is no group ${unknown}`;
  const [old] = own.outdated;
  if (old !== undefined) return `${old} runs an older kvctl, which does not know these settings: upgrade it first`;
  return cycleProblem(group, groups) ?? companyProblem(group, groups);
}

/** Detects a dependency cycle, in which no group could ever start. */
function cycleProblem(group: string, groups: ReadonlyMap<string, PlacedGroup>): string | undefined {
  const pathTo = (from: string, seen: readonly string[]): readonly string[] | undefined => {
    if (from === group && seen.length > 0) return [...seen, from];
    if (seen.includes(from)) return undefined;
    const { beside = [], after = [] } = groups.get(from)?.settings ?? {};
    for (const next of [...beside, ...after]) {
      const path = pathTo(next, [...seen, from]);
      if (path !== undefined) return path;
    }
    return undefined;
  };
  const circle = pathTo(group, []);
  return circle === undefined ? undefined : `each would wait for the next: ${circle.join(', ')}`;
}

/** Checks the constraints across all transitively colocated groups. */
function companyProblem(group: string, groups: ReadonlyMap<string, PlacedGroup>): string | undefined {
  const own = groups.get(group)!;
  const company = new Set([group]);
  for (const one of company) for (const next of groups.get(one)?.settings.beside ?? []) company.add(next);
  for (const one of company) {
    const { settings, machines } = groups.get(one)!;
    const unwanted = settings.apart.find((other) => company.has(other));
    if (unwanted !== undefined) return `${one} cannot be both apart from ${unwanted} and on its machine`;
    if (one === group) continue;
    if (own.settings.actives > settings.actives)
      return `${group} has ${own.settings.actives} actives, and ${one}, beside which they are to run, has ${settings.actives}`;
    if (!machines.some((machine) => own.machines.includes(machine)))
      return `no machine belongs to both ${group} and ${one}: a machine has the same --name in all groups`;
  }
  return undefined;
}
