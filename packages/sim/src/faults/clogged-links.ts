/**
 * Clogs the links of one member one by one, like FoundationDB's swizzle clogging. Unlike a
 * partition, this loses nothing: messages arrive late, possibly after an election.
 */
import { logUniform } from '../cluster/random.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { FaultContext, FaultType } from './injector.ts';

export const cloggedLinks: FaultType = { name: 'clogged-links', weight: 6, inject: clog };

function clog({ cluster, victim, random, injector, forMs }: FaultContext): string | undefined {
  const { scheduler, network, config } = cluster;
  const others = cluster.members.filter((member) => member !== victim);
  if (others.length === 0) return undefined;
  const clogLink = (from: SimMember, to: SimMember): void => {
    const delayMs = logUniform(random, config.electionMs, 3 * config.electionMs);
    const apply = (): void => network.disturbLink(from.url, to.url, { delayMs });
    scheduler.after(random.below(config.electionMs / 2), () => {
      if (injector.isInjecting) injector.hold({ members: [from, to], apply }, forMs);
    });
  };
  for (const other of others) {
    clogLink(victim, other);
    clogLink(other, victim);
  }
  return `the links of ${victim.name} clog one by one, each for ${forMs} ms`;
}
