/** All mutants, grouped by area. */
import { apply } from './apply.ts';
import { auth } from './auth.ts';
import { client } from './client.ts';
import { leases } from './leases.ts';
import { log } from './log.ts';
import { membership } from './membership.ts';
import type { Mutant } from './mutant.ts';
import { quota } from './quota.ts';
import { raft } from './raft.ts';
import { reads } from './reads.ts';
import { snapshots } from './snapshots.ts';
import { store } from './store.ts';
import { watches } from './watches.ts';

export const areas: Readonly<Record<string, readonly Mutant[]>> = {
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
};

export const mutants: readonly Mutant[] = Object.values(areas).flat();
