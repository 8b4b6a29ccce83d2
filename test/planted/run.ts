/**
 * Measures how many planted bugs the random simulator finds on fresh seeds, with a CPU time limit
 * for each. Exits with 1 if a seed fails for another reason.
 *
 *   npm run test:planted -- [ID...] [--set NAME] [--cpu-seconds 60] [--seed N] [--jobs N] [--target WORKLOAD/KIND]...
 *
 * The independent set runs only when it is named, so that the simulator is not tuned to it.
 */
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { checkApplies } from '../mutants/mutant.ts';
import { freshSeed, inParallel, positiveInteger } from '../mutants/runner.ts';
import { summarize } from '../support/tally.ts';
import { isClientSide, loadSets, type PlantedBug } from './planted-bug.ts';
import { search } from './search.ts';
import { bundleSimulator, bundleWithBug, memoized, simulatorNode } from './simulator-process.ts';

const { values, positionals: ids } = parseArgs({
  allowPositionals: true,
  options: {
    set: { type: 'string' },
    'cpu-seconds': { type: 'string', default: '60' },
    seed: { type: 'string', default: freshSeed() },
    target: { type: 'string', multiple: true, default: [] },
    jobs: { type: 'string', default: String(availableParallelism()) },
  },
});
const cpuSecondsMax = positiveInteger('cpu-seconds', values['cpu-seconds']);
const firstSeed = positiveInteger('seed', values.seed);
const jobs = positiveInteger('jobs', values.jobs);
const weights = Object.fromEntries(values.target.map((target) => [target, 1]));
const root = process.cwd();
const sets = await loadSets(root);
const chosen = chooseBugs();
for (const bug of chosen) checkApplies(root, bug);

const withoutBug = memoized((await bundleSimulator(root)).simulator);
const found = new Set<PlantedBug>();
const unexplainedSeeds = new Set<number>();
console.log(`searching for ${chosen.length} bugs, from seed ${firstSeed}`);
await inParallel(chosen, jobs, async (bug) => console.log(await searchFor(bug)));
summarize(`${cpuSecondsMax} s of CPU time per bug, on Node.js ${simulatorNode.line}`);
for (const [name, bugs] of sets) printScore(name, bugs);
if (unexplainedSeeds.size > 0) summarize(`seeds that failed for another reason: ${[...unexplainedSeeds].join(', ')}`);
process.exitCode = unexplainedSeeds.size === 0 ? 0 : 1;

function chooseBugs(): readonly PlantedBug[] {
  const byDefault = [...sets].flatMap(([name, bugs]) => (name !== 'independent' || ids.length > 0 ? bugs : []));
  const bugs = values.set === undefined ? byDefault : sets.get(values.set);
  if (bugs === undefined) throw new Error(`unknown set ${values.set}; the sets are: ${[...sets.keys()].join(', ')}`);
  const unknown = ids.filter((id) => !bugs.some((bug) => bug.id === id));
  if (unknown.length > 0) throw new Error(`unknown planted bugs: ${unknown.join(', ')}`);
  return bugs.filter(({ id }) => ids.length === 0 || ids.includes(id));
}

/** Resolves with the line that reports the result. */
async function searchFor(bug: PlantedBug): Promise<string> {
  const withBug = await bundleWithBug(root, bug);
  if (withBug === undefined) return `MISSED ${bug.id}: the simulator does not load ${bug.file}`;
  const options = { withBug, withoutBug, firstSeed, cpuSecondsMax, localReads: bug.needsLocalReads, onUnexplained };
  const { seed, target, cpuSeconds, failure } = await search({ ...options, weights });
  const effort = `${cpuSeconds.toFixed(1)} s, ${seed - firstSeed + 1} seeds`;
  if (failure === undefined) return `MISSED ${bug.id} (${effort}): ${bug.fault}`;
  found.add(bug);
  return `found  ${bug.id} (${effort}), seed ${seed} of ${target}: ${failure.text.slice(0, 300)}`;
}

function onUnexplained(seed: number, reason: string): void {
  if (!unexplainedSeeds.has(seed)) console.log(`ERROR  seed ${seed} ${reason}`);
  unexplainedSeeds.add(seed);
}

function printScore(name: string, all: readonly PlantedBug[]): void {
  const bugs = all.filter((bug) => chosen.includes(bug));
  if (bugs.length === 0) return;
  const score = (some: readonly PlantedBug[]): string =>
    `${some.filter((bug) => found.has(bug)).length} of ${some.length}`;
  const liveness = score(bugs.filter(({ kind }) => kind === 'liveness'));
  const clientSide = score(bugs.filter(isClientSide));
  summarize(`${name} set: found ${score(bugs)} (liveness ${liveness}, client and recipes ${clientSide})`);
  const missed = bugs.filter((bug) => !found.has(bug)).map(({ id }) => id);
  if (missed.length > 0) summarize(`missed ${missed.join(', ')}`);
}
