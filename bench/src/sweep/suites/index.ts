/** The suites of the sweep, in the order in which they run. */
import type { Suite } from '../suite.ts';
import { collection } from './collection.ts';
import { embedded } from './embedded.ts';
import { gateway } from './gateway.ts';
import { kvctl } from './kvctl.ts';
import { maintenance } from './maintenance.ts';
import { recipes } from './recipes.ts';

export const suites: readonly Suite[] = [embedded, maintenance, collection, recipes, kvctl, gateway];
