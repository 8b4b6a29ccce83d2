/** Describes planted bugs, and loads their sets from test/planted/sets. */
import { readdirSync } from 'node:fs';
import { extname, join, parse } from 'node:path';
import { mutants } from '../mutants/all.ts';
import type { Mutation } from '../mutants/mutant.ts';

/** A bug that the random simulator should find without being told about it. */
export interface PlantedBug extends Mutation {
  /** A safety bug produces a wrong result, and a liveness bug prevents progress. */
  readonly kind: 'safety' | 'liveness';
  /** The published bug, or the part of this project's history, that it is modeled on. */
  readonly origin: string;
  /** Whether the bug affects only clusters with local reads, which the search then turns on. */
  readonly needsLocalReads?: true;
}

/** Plants the mutant `id` of test/mutants. */
export function fromMutant(id: string, kind: PlantedBug['kind'], origin: string): PlantedBug {
  const mutant = mutants.find((one) => one.id === id);
  if (mutant === undefined) throw new Error(`a planted bug refers to the unknown mutant ${id}`);
  return { ...mutant, kind, origin };
}

/** Whether the bug is in code that runs in the application: the client, a recipe or a backup. */
export function isClientSide({ file }: PlantedBug): boolean {
  return /^packages\/(?:client|recipes|backup)\//.test(file);
}

/** Returns the sets by name. Each file in test/planted/sets is a set that exports `bugs`. */
export async function loadSets(root: string): Promise<Map<string, readonly PlantedBug[]>> {
  const sets = new Map<string, readonly PlantedBug[]>();
  for (const file of readdirSync(join(root, 'test', 'planted', 'sets')).sort()) {
    const { name } = parse(file);
    // This module runs both from its source and from the build output.
    const url = new URL(`sets/${name}${extname(import.meta.url)}`, import.meta.url);
    const { bugs } = (await import(url.href)) as { bugs: readonly PlantedBug[] };
    sets.set(name, bugs);
  }
  return sets;
}
