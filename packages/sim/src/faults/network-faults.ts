/** Faults of the network between members: partitions of every shape, delays and packet loss. */
import { chance, logUniform, pick, shuffled } from '../cluster/random.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { LinkFaults } from '../cluster/sim-network.ts';
import type { FaultContext, FaultType } from './injector.ts';

type Link = readonly [from: SimMember, to: SimMember];

export const networkFaults: readonly FaultType[] = [
  { name: 'partition', weight: 14, inject: partition },
  { name: 'one-way-partition', weight: 6, inject: oneWayPartition },
  { name: 'partial-partition', weight: 8, inject: partialPartition },
  { name: 'slow-link', weight: 6, inject: slowLink },
  { name: 'packet-loss', weight: 6, inject: packetLoss },
];

/** Separates the victim, and sometimes more of a minority, from the other members. */
function partition(context: FaultContext): string | undefined {
  const { victim, random } = context;
  const others = shuffled(random, othersOf(context));
  const side = [victim, ...others.splice(0, others.length > 2 ? random.below(2) : 0)];
  const links = side.flatMap((a) => others.flatMap((b) => bothWays(a, b)));
  return disturb(context, links, { isCut: true }, `${namesOf(side)} cannot reach or hear ${namesOf(others)}`);
}

function oneWayPartition(context: FaultContext): string | undefined {
  const { victim, random } = context;
  const isOutbound = chance(random, 50);
  const links = othersOf(context).map((other): Link => (isOutbound ? [victim, other] : [other, victim]));
  return disturb(context, links, { isCut: true }, `all messages ${isOutbound ? 'from' : 'to'} ${victim.name} are lost`);
}

/** Cuts one pair of members, or a random set of directed links. */
function partialPartition(context: FaultContext): string | undefined {
  const { victim, random, cluster } = context;
  const others = othersOf(context);
  if (others.length === 0) return undefined;
  const all = cluster.members.flatMap((a) => cluster.members.filter((b) => a !== b).map((b): Link => [a, b]));
  const links = chance(random, 50) ? bothWays(victim, pick(random, others)) : all.filter(() => chance(random, 40));
  return disturb(context, links, { isCut: true }, `the links ${describe(links)} are cut`);
}

/** Delays messages, so that they arrive after the state that they refer to has changed. */
function slowLink(context: FaultContext): string | undefined {
  const { victim, random, cluster } = context;
  const delayMs = logUniform(random, 10, 3 * cluster.config.electionMs);
  const links = othersOf(context)
    .flatMap((other) => bothWays(victim, other))
    .filter(() => chance(random, 50));
  return disturb(context, links, { delayMs }, `the links ${describe(links)} have ${delayMs} ms of delay`);
}

function packetLoss({ cluster, random, injector, forMs }: FaultContext): string {
  const delayMinMs = random.below(20);
  const faults = {
    lossPerMille: random.below(300),
    duplicatePerMille: random.below(200),
    reorderPerMille: random.below(200),
    delayMinMs,
    delayMaxMs: delayMinMs + logUniform(random, 1, 200),
  };
  injector.hold({ members: [], apply: () => Object.assign(cluster.network.faults, faults) }, forMs);
  const { lossPerMille: lost, duplicatePerMille: duplicated, reorderPerMille: reordered, delayMaxMs } = faults;
  const rates = `loses ${lost / 10}%, duplicates ${duplicated / 10}% and reorders ${reordered / 10}% of messages`;
  return `the network ${rates}, with up to ${delayMaxMs} ms of delay, for ${forMs} ms`;
}

function disturb(
  context: FaultContext,
  links: readonly Link[],
  faults: Partial<LinkFaults>,
  text: string,
): string | undefined {
  const { cluster, injector, forMs } = context;
  for (const [from, to] of links) {
    injector.hold({ members: [from, to], apply: () => cluster.network.disturbLink(from.url, to.url, faults) }, forMs);
  }
  return links.length === 0 ? undefined : `${text} for ${forMs} ms`;
}

function othersOf({ cluster, victim }: FaultContext): SimMember[] {
  return cluster.members.filter((member) => member !== victim);
}

function bothWays(a: SimMember, b: SimMember): Link[] {
  return [
    [a, b],
    [b, a],
  ];
}

function namesOf(members: readonly SimMember[]): string {
  return members.map(({ name }) => name).join(', ');
}

function describe(links: readonly Link[]): string {
  return links.map(([from, to]) => `${from.name}→${to.name}`).join(', ');
}
