/** What operators do to a running application: deployments, scaling, restarts and scripts. */
import type { Random } from '@quorate/base';
import type { ClusterOptions } from 'quorate/internal';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import { Volume } from '../../cluster/volume.ts';
import { Container, type ContainerSpec } from './container.ts';
import { forcedRecoveries } from './forced-recoveries.ts';
import { incidents } from './incidents.ts';
import type { Operation, OperationContext } from './operation.ts';
import type { Orchestrator } from './orchestrator.ts';
import { settled, sparesOf } from './settled.ts';
import { revertRollout } from './stateful-set.ts';

const replicasMax = 6;

/** The cheap operations that most seeds run, in addition to a few of the others. */
export const routineOperations: readonly Operation[] = [
  { name: 'a restart of all replicas', run: restartAll },
  { name: 'a script with other options', run: runScript },
];

export const operations: readonly Operation[] = [
  { name: 'a rolling restart', run: (context) => roll(context, true) },
  { name: 'a rolling deployment onto empty disks', weight: 3, run: (context) => roll(context, false) },
  { name: 'a surge deployment onto empty disks', weight: 2, startsWithSurge: true, run: (context) => surge(context) },
  { name: 'a surge deployment from the image of a replica without a seat', run: surgeFromImage },
  { name: 'a blue-green deployment', needsHealth: true, run: switchOver },
  { name: 'scaling up', startsWithSurge: true, run: scaleUp },
  { name: 'scaling up with clones', needsHealth: true, run: scaleUpWithClones },
  { name: 'scaling down', run: scaleDown },
  { name: 'a host that once ran alone', needsHealth: true, run: addLeftover },
  { name: 'a reverted rollout of a StatefulSet', run: (context) => revertRollout(context, true) },
  {
    name: 'a reverted rollout of a StatefulSet onto empty disks',
    weight: 2,
    needsHealth: true,
    run: (context) => revertRollout(context, false),
  },
  ...incidents,
  ...forcedRecoveries,
];

/** Stops each replica before it starts its successor, in any order. */
async function roll({ site, random, code }: OperationContext, keepsDisks: boolean): Promise<void> {
  const moves = chance(random, 50);
  for (const old of shuffled(random, site.containers)) {
    await (keepsDisks ? site.stop(old, code) : site.destroy(old, code));
    const volume = keepsDisks ? old.spec.volume : new Volume();
    await site.ready([
      site.create({ ...successorOf(old, random), ...(moves && { address: site.freeAddress() }), volume }),
    ]);
  }
}

/**
 * Starts each replica before it stops an old one. Like a Kubernetes Deployment, it may start the
 * next while that one is still terminating, which the manual allows only with `leave()`.
 */
async function surge({ site, random, code }: OperationContext, image?: ContainerSpec): Promise<void> {
  const overlaps = code.leaves && chance(random, 70);
  const exits: Promise<void>[] = [];
  for (const old of shuffled(random, site.containers)) {
    // At the address of its original, a copy could not be told from a restart.
    const copy = image && { volume: await image.volume.clone(), address: site.freeAddress([image.address]) };
    await site.ready([site.create(copy)]);
    exits.push(site.destroy(old, code));
    if (!overlaps) await exits.at(-1);
  }
  await Promise.all(exits);
}

async function surgeFromImage(context: OperationContext): Promise<void> {
  const { site, code } = context;
  const template = site.create();
  await site.ready([template]);
  await site.stop(template, code);
  if (await template.spec.volume.hasLog()) await site.ready([site.create(template.spec)]);
  else await surge(context, template.spec);
}

/** Starts a whole new set of replicas, and then stops all old ones, which must call `leave()`. */
async function switchOver({ site, code }: OperationContext): Promise<void> {
  const blue = [...site.containers];
  await site.ready(blue.map(() => site.create()));
  await Promise.all(blue.map((old) => site.destroy(old, { ...code, leaves: true, graceMs: 120_000 })));
}

async function scaleUp({ site, random }: OperationContext): Promise<void> {
  const count = Math.max(0, Math.min(1 + random.below(3), replicasMax - site.containers.length));
  await site.ready(Array.from({ length: count }, () => site.create()));
}

/** Takes an image of any replica, which then keeps running, and starts copies of it. */
async function scaleUpWithClones(context: OperationContext): Promise<void> {
  const { site, random, code } = context;
  const original = pick(random, site.containers);
  await site.stop(original, { ...code, leaves: false });
  const volumes = [await original.spec.volume.clone(), await original.spec.volume.clone()];
  await site.ready([site.create(original.spec)]);
  await site.ready(volumes.map((volume) => site.create({ volume })));
}

async function scaleDown({ site, random, code }: OperationContext): Promise<void> {
  if (site.containers.length > site.fleet.voters!) await site.destroy(pick(random, site.containers), code);
}

/** Keeps the disks. The replicas get their old addresses, each other's, or new ones. */
async function restartAll({ site, random, code }: OperationContext): Promise<void> {
  const old = [...site.containers];
  const before = [...site.addresses()];
  await Promise.all(old.map((container) => site.stop(container, code)));
  const fresh: string[] = [];
  while (fresh.length < old.length) fresh.push(site.freeAddress([...before, ...fresh]));
  const addresses = chance(random, 65)
    ? fresh
    : pick(random, [before, shuffled(random, before), shuffled(random, [...before, ...fresh])]);
  const started: Container[] = [];
  for (const [i, container] of old.entries()) {
    started.push(site.create({ ...successorOf(container, random), address: addresses[i]! }));
    if (chance(random, 30)) await site.cluster.scheduler.sleep(logUniform(random, 10, 8_000));
  }
  await site.ready(started);
}

/** Stops a replica, and runs a script on its directory that forgets or changes `cluster`. */
async function runScript({ site, random, code }: OperationContext): Promise<void> {
  const spare = chance(random, 75) ? (shuffled(random, sparesOf(site))[0] ?? site.create()) : undefined;
  await settled(site);
  const service = spare ?? pick(random, site.containers);
  const { address, volume } = service.spec;
  await site.stop(service, { ...code, leaves: false });
  const alone = { members: { script: `http://${address}:2380` } };
  const cluster = (await volume.hasLog()) ? undefined : pick(random, [undefined, alone]);
  const script = await startScript(site, { address, volume, cluster, name: cluster && 'script' });
  if (script.db !== undefined) await site.checks.read(`a script on ${address}`, script.db);
  await script.terminate(code);
  await site.ready([site.create(service.spec)]);
}

/** Adds a replica whose directory a script has used first. The operator follows the error. */
async function addLeftover({ site, code }: OperationContext): Promise<void> {
  const spec = { address: site.freeAddress(), volume: new Volume() };
  const script = await startScript(site, { ...spec, cluster: undefined });
  await script.db!.text.put('leftover', 'written');
  await script.terminate(code);
  const added = site.create(spec);
  await site.cluster.waitFor(() =>
    added.startError?.includes('standalone') === true ? undefined : `${added.sim.name} to reject its directory`,
  );
  await site.stop(added, code);
}

/** Resolves when the script's `open` has resolved, or its process has exited. */
async function startScript(
  site: Orchestrator,
  spec: Pick<ContainerSpec, 'address' | 'volume' | 'name'> & { readonly cluster: ClusterOptions | undefined },
): Promise<Container> {
  const script = new Container({ ...spec, isScript: true, openTimeoutMs: () => 3_000 }, site);
  script.start();
  await site.cluster.waitFor(() => (script.alive && script.db === undefined ? 'the script to open' : undefined));
  return script;
}

/** A successor keeps the name of its predecessor, or takes that of its new host. */
function successorOf({ spec }: Container, random: Random): ContainerSpec {
  return { ...spec, name: chance(random, 50) ? (spec.name ?? spec.address) : undefined };
}
