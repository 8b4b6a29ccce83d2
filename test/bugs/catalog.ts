/** All known bugs, grouped by area. */
import type { Bug } from './bug.ts';
import { apply } from './catalog/apply.ts';
import { auth } from './catalog/auth.ts';
import { backup } from './catalog/backup.ts';
import { budget } from './catalog/budget.ts';
import { client } from './catalog/client.ts';
import { collections } from './catalog/collections.ts';
import { deduplication } from './catalog/deduplication.ts';
import { directReads } from './catalog/direct-reads.ts';
import { fleet } from './catalog/fleet.ts';
import { include } from './catalog/include.ts';
import { independent } from './catalog/independent.ts';
import { leases } from './catalog/leases.ts';
import { log } from './catalog/log.ts';
import { membership } from './catalog/membership.ts';
import { quota } from './catalog/quota.ts';
import { raft } from './catalog/raft.ts';
import { readLeases } from './catalog/read-leases.ts';
import { reads } from './catalog/reads.ts';
import { recipes } from './catalog/recipes.ts';
import { rowPlaces } from './catalog/row-places.ts';
import { sharedDirectory } from './catalog/shared-directory.ts';
import { snapshots } from './catalog/snapshots.ts';
import { standby } from './catalog/standby.ts';
import { store } from './catalog/store.ts';
import { watches } from './catalog/watches.ts';

export const areas: ReadonlyMap<string, readonly Bug[]> = new Map(
  Object.entries({
    log,
    raft,
    reads,
    apply,
    store,
    leases,
    auth,
    watches,
    membership,
    snapshots,
    quota,
    client,
    include,
    budget,
    deduplication,
    fleet,
    'direct-reads': directReads,
    'row-places': rowPlaces,
    'read-leases': readLeases,
    recipes,
    collections,
    backup,
    standby,
    'shared-directory': sharedDirectory,
    independent,
  }),
);

export const bugs: readonly Bug[] = [...areas.values()].flat();

/**
 * Returns the bugs with the given ids, and those in the given areas that `isExpected` accepts. Without
 * names, it selects all areas except `independent`, so that the simulator is not tuned to those bugs.
 */
export function selectBugs(names: readonly string[], isExpected: (bug: Bug) => boolean): Bug[] {
  if (names.length === 0) return bugs.filter((bug) => isExpected(bug) && !independent.includes(bug));
  const selected = names.flatMap((name) => {
    const found = areas.get(name)?.filter(isExpected) ?? bugs.filter(({ id }) => id === name);
    if (found.length > 0) return found;
    if (areas.has(name)) throw new Error(`the area ${name} has no bugs for this detector`);
    throw new Error(`unknown bug or area ${name}; the areas are ${[...areas.keys()].join(', ')}`);
  });
  return [...new Set(selected)];
}
