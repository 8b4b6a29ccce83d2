/** Draws the kind of a seed and its workloads, evenly spread over consecutive seeds. */
import { evenChance, evenPick, forkRandom, shuffled } from '../cluster/random.ts';
import type { WorkloadType } from '../workloads/workload.ts';
import { workloadTypes } from '../workloads/workload-types.ts';

/**
 * Each kind's intended share of the CPU time, and the measured cost of one of its seeds relative to
 * a core seed. `npm run sim` prints the actual figures. `core` sends requests straight to the
 * members. `remote` runs one client workload, and the topologies run several. `deployer` and
 * `standby` are workloads that run alone.
 */
const kinds = {
  core: { cpuPercent: 18, cost: 1 },
  remote: { cpuPercent: 39, cost: 0.7 },
  embedded: { cpuPercent: 2, cost: 1.3 },
  'shared-directory': { cpuPercent: 7, cost: 1.3 },
  fleet: { cpuPercent: 15, cost: 3.8 },
  deployer: { cpuPercent: 6, cost: 2.2 },
  standby: { cpuPercent: 13, cost: 3.6 },
};

export type SeedKind = keyof typeof kinds;

export const seedKinds = Object.keys(kinds) as readonly SeedKind[];

const clientKinds: readonly SeedKind[] = ['remote', 'embedded', 'shared-directory', 'fleet'];

/** Returns the kinds of seeds in which the workload `name` can run. Default: all kinds. */
export function kindsFor(name: string | undefined): readonly SeedKind[] {
  if (name === undefined) return seedKinds;
  const type = workloadTypes.find((one) => one.name === name);
  if (type === undefined)
    throw new Error(`unknown workload ${name}; use one of ${workloadTypes.map((one) => one.name).join(', ')}`);
  if (name in kinds) return [name as SeedKind];
  return type.testsClient === true ? clientKinds.filter((kind) => !type.excludes?.includes(kind)) : ['core'];
}

export function drawKind(seed: number, among: readonly SeedKind[]): SeedKind {
  return evenPick(seed, 0, among, (kind) => kinds[kind].cpuPercent / kinds[kind].cost);
}

/** The workloads named `required` run even if the seed does not draw them. */
export function drawWorkloads(seed: number, kind: SeedKind, required: readonly (string | undefined)[]): WorkloadType[] {
  const candidates = workloadTypes.filter(({ name }) => kindsFor(name).includes(kind));
  const chosen = candidates.filter(({ name }) => name === kind || required.includes(name));
  const isMain = (type: WorkloadType): boolean => kind === 'remote' && type.isModifier !== true;
  const fits = (type: WorkloadType): boolean => chosen.every((other) => areCompatible(type, other));
  if (kind === 'remote' && !chosen.some(isMain))
    chosen.push(evenPick(seed, 1, candidates.filter(isMain).filter(fits), ({ percent }) => percent));
  const drawn = candidates.filter(
    (type) => !isMain(type) && evenChance(seed, workloadTypes.indexOf(type) + 1, type.percent),
  );
  for (const type of shuffled(forkRandom(seed, 'workloads'), drawn)) if (fits(type)) chosen.push(type);
  return workloadTypes.filter((type) => chosen.includes(type));
}

function areCompatible(a: WorkloadType, b: WorkloadType): boolean {
  const rulesOut = (one: WorkloadType, other: WorkloadType): boolean =>
    one.excludes?.includes(other.name) === true ||
    (other.changesMembers === true && (one.changesMembers === true || one.needsFixedMembers === true));
  return a !== b && !rulesOut(a, b) && !rulesOut(b, a);
}
