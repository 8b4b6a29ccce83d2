/** Validates placement settings against the other groups before they are stored. */
import type { Limits, Space } from '@quorate/client';
import { GroupAccess } from './group-access.ts';
import { GroupKeys } from './keys.ts';
import { StandbyOrderError } from './orders.ts';
import { neighboursIn, type PlacedGroup, placementProblem } from './placement.ts';
import { type StandbySettings, standbyDefaults } from './settings.ts';

/** Throws a StandbyOperationError that names the conflicting group. */
export async function checkPlacement(
  space: Space,
  group: string,
  changes: Partial<StandbySettings>,
  limits: Limits,
): Promise<void> {
  const named = neighboursIn({ beside: [], apart: [], after: [], fewest: [], ...changes });
  if (named.length === 0) return;
  const groups = new Map<string, PlacedGroup>();
  const left = [group];
  // Loads the transitive closure of the referenced groups.
  for (const name of left) {
    if (groups.has(name)) continue;
    const view = await new GroupAccess(space, new GroupKeys(name)).look(limits);
    const stored = view.settings ?? standbyDefaults;
    const settings = name === group ? { ...stored, ...changes } : stored;
    const present = [...view.members.values()];
    const outdated = present.filter(({ knowsPlacement }) => !knowsPlacement).map((member) => member.name);
    groups.set(name, { settings, machines: view.names, outdated });
    left.push(...neighboursIn(settings));
  }
  const problem = placementProblem(group, groups);
  if (problem !== undefined) throw new StandbyOrderError(problem);
}
