/** Draws the workloads that run together with the main workload of a seed. */
import { chance, forkRandom, shuffled } from '../cluster/random.ts';
import type { WorkloadType } from '../workloads/workload.ts';
import { workloadTypes } from '../workloads/workload-types.ts';

/**
 * `core` sends requests straight to the members, and `remote` runs clients over the network. Every
 * other kind is named after the workload that builds its topology.
 */
export const seedKinds = ['core', 'remote', 'embedded', 'shared-directory', 'fleet', 'deployer', 'standby'] as const;

export type SeedKind = (typeof seedKinds)[number];

const clientKinds: readonly SeedKind[] = ['remote', 'embedded', 'shared-directory', 'fleet'];

/** Returns the kinds of seeds in which the workload `name` can run. The first is its default. */
export function kindsFor(name: string): readonly SeedKind[] {
  const type = workloadTypes.find((one) => one.name === name);
  if (type === undefined)
    throw new Error(`unknown workload ${name}; use one of ${workloadTypes.map((one) => one.name).join(', ')}`);
  const ownKind = seedKinds.find((kind) => kind === name);
  if (ownKind !== undefined) return [ownKind];
  return type.testsClient === true ? clientKinds.filter((kind) => !type.excludes?.includes(kind)) : ['core'];
}

/** Returns the workloads named `required`, and a random selection of those that can run with them. */
export function drawWorkloads(seed: number, kind: SeedKind, required: readonly string[]): WorkloadType[] {
  const random = forkRandom(seed, 'workloads');
  const candidates = workloadTypes.filter(({ name }) => kindsFor(name).includes(kind));
  const chosen = candidates.filter(({ name }) => name === kind || required.includes(name));
  const additions = candidates.filter(({ isOnlyMain }) => isOnlyMain !== true);
  const add = (count: number, isWanted: (type: WorkloadType) => boolean): void => {
    const sizeMax = chosen.length + count;
    for (const type of shuffled(random, additions.filter(isWanted)))
      if (chosen.length < sizeMax && chosen.every((other) => areCompatible(type, other))) chosen.push(type);
  };
  const isLoad = (type: WorkloadType): boolean => type.name !== kind && type.isModifier !== true;
  if (kind === 'core') {
    // Most faults need writes to do harm, but writes also wake up a cluster that would stay stuck.
    if (chance(random, 90)) add(1, ({ name }) => name === 'kv');
    add(random.below(4), isLoad);
  } else if (!chosen.some(isLoad)) {
    // Workloads interact only if they share the handles of an embedded topology.
    add(kind === 'remote' ? 1 : 1 + random.below(3), isLoad);
  }
  add(candidates.length, ({ isModifier }) => isModifier === true && chance(random, 25));
  return workloadTypes.filter((type) => chosen.includes(type));
}

function areCompatible(a: WorkloadType, b: WorkloadType): boolean {
  const rulesOut = (one: WorkloadType, other: WorkloadType): boolean =>
    one.excludes?.includes(other.name) === true ||
    (other.changesMembers === true && (one.changesMembers === true || one.needsFixedMembers === true));
  return a !== b && !rulesOut(a, b) && !rulesOut(b, a);
}
