/** Faults of the network between members: partitions of every shape, delays and packet loss. */
import { chance, logUniform, pick, shuffled } from '../cluster/random.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { type LinkFaults, linksBetween } from '../cluster/sim-network.ts';
import type { FaultContext, FaultType, Link } from './injector.ts';

export const networkFaults: readonly FaultType[] = [
  { name: 'partition', weight: 14, inject: partition },
  { name: 'one-way-partition', weight: 6, inject: oneWayPartition },
  { name: 'partial-partition', weight: 8, inject: partialPartition },
  { name: 'slow-link', weight: 6, inject: slowLink },
  { name: 'packet-loss', weight: 6, inject: packetLoss },
];

export const cloggedLinks: FaultType = { name: 'clogged-links', weight: 6, inject: clog };
export const distantMember: FaultType = { name: 'distant-member', weight: 1, inject: distance };

/** Separates the victim, and sometimes more of a minority, from the other members. */
function partition(context: FaultContext): string | undefined {
  const { victim, random } = context;
  const others = shuffled(random, othersOf(context));
  const side = [victim, ...others.splice(0, others.length > 2 ? random.below(2) : 0)];
  const links = linksBetween(side, others);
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
  const links = chance(random, 50)
    ? linksBetween([victim], [pick(random, others)])
    : all.filter(() => chance(random, 40));
  return disturb(context, links, { isCut: true }, `the links ${describeLinks(links)} are cut`);
}

/** Delays messages, so that they arrive after the state that they refer to has changed. */
function slowLink(context: FaultContext): string | undefined {
  const { victim, random, cluster } = context;
  const delayMs = logUniform(random, 10, 3 * cluster.config.electionMs);
  const links = linksBetween([victim], cluster.members).filter(() => chance(random, 50));
  const text = `the links ${describeLinks(links)} have`;
  if (chance(random, 50)) return disturb(context, links, { delayMs }, `${text} ${delayMs} ms of delay`);
  // A leader counts as stable after two election timeouts. Halving keeps the delay below that, so
  // that a delayed leadership transfer cannot depose a leader that already counts as stable.
  const logDelayMs = Math.ceil(delayMs / 2);
  return disturb(context, links, { logDelayMs }, `${text} ${logDelayMs} ms of delay for log entries`);
}

/** Makes a follower lag behind the others for a long time, but too little to cause an election. */
function distance(context: FaultContext): string | undefined {
  const { random, cluster } = context;
  const followers = cluster.members.filter((member) => member !== cluster.leader());
  if (followers.length === 0) return undefined;
  const [distant, delayMs] = [pick(random, followers), logUniform(random, 20, 200)];
  const text = `the links of ${distant.name} have ${delayMs} ms of delay`;
  return disturb({ ...context, forMs: 10_000 }, linksBetween([distant], cluster.members), { delayMs }, text);
}

/**
 * Clogs the links of one member one by one, like FoundationDB's swizzle clogging. Unlike a
 * partition, this loses nothing: messages arrive late, possibly after an election.
 */
function clog({ cluster, victim, random, injector, forMs }: FaultContext): string | undefined {
  const { electionMs } = cluster.config;
  const links = linksBetween([victim], cluster.members);
  for (const link of links) {
    const delayMs = logUniform(random, electionMs, 3 * electionMs);
    injector.after(random.below(electionMs / 2), () => injector.disturb([link], { delayMs }, forMs));
  }
  return links.length === 0 ? undefined : `the links of ${victim.name} clog one by one, each for ${forMs} ms`;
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
  { injector, forMs }: FaultContext,
  links: readonly Link[],
  faults: Partial<LinkFaults>,
  text: string,
): string | undefined {
  injector.disturb(links, faults, forMs);
  return links.length === 0 ? undefined : `${text} for ${forMs} ms`;
}

function othersOf({ cluster, victim }: FaultContext): SimMember[] {
  return cluster.members.filter((member) => member !== victim);
}

export function namesOf(members: readonly { readonly name: string }[]): string {
  return members.map(({ name }) => name).join(', ');
}

export function describeLinks(links: readonly Link[]): string {
  return links.map(([from, to]) => `${from.name}→${to.name}`).join(', ');
}
