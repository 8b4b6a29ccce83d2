/** Faults that target read leases. */
import { chance, logUniform, pick } from '../cluster/random.ts';
import { type LinkFaults, linksBetween } from '../cluster/sim-network.ts';
import type { FaultContext, FaultType } from './injector.ts';

/** Faults that keep a holder from learning of writes while it believes that its lease is valid. */
export const holderFaults: readonly FaultType[] = [
  { name: 'suspension', weight: 1, inject: suspend },
  { name: 'cut-off-holder', weight: 1, inject: (context) => disturbInbound(context, { isCut: true }, 'are lost') },
  { name: 'delayed-holder', weight: 1, inject: delay },
  { name: 'unnoticed-transfer', weight: 1, inject: transferUnnoticed },
];

/** One step of a rolling restart that turns local reads on or off. */
export const localReadsToggle: FaultType = { name: 'local-reads-toggle', weight: 1, restarts: true, inject: toggle };

function suspend({ victim, forMs, injector }: FaultContext): string {
  victim.clock.suspend();
  const apply = (): void => {
    victim.conditions.isPaused = true;
  };
  injector.hold({ members: [victim], apply, end: () => victim.clock.resume() }, forMs);
  return `the host of ${victim.name} is suspended for ${forMs} ms`;
}

function delay(context: FaultContext): string {
  const delayMs = logUniform(context.random, 250, 800);
  return disturbInbound(context, { delayMs }, `take ${delayMs} ms`);
}

/** Transfers leadership without the victim, which may be the leader, hearing of the new term. */
function transferUnnoticed(context: FaultContext): string | undefined {
  const { cluster, random, victim } = context;
  const leader = cluster.leader();
  const targets = cluster.members.filter((one) => one !== leader && one !== victim && one.id !== undefined);
  if (leader === undefined || targets.length === 0) return undefined;
  const target = pick(random, targets);
  void cluster.requests.moveLeader(leader, target.id!);
  return `${leader.name} transfers leadership to ${target.name}, and ${disturbInbound(context, { isCut: true }, 'are lost')}`;
}

function disturbInbound(
  { cluster, injector, victim, forMs }: FaultContext,
  faults: Partial<LinkFaults>,
  effect: string,
): string {
  const links = linksBetween([victim], cluster.members).filter(([, to]) => to === victim);
  injector.disturb(links, faults, forMs);
  return `messages to ${victim.name} ${effect} for ${forMs} ms`;
}

function toggle({ victim, random, injector }: FaultContext): string | undefined {
  if (victim.running === undefined) return undefined;
  const localReads = !victim.config.localReads;
  Object.assign(victim.config, { localReads });
  if (chance(random, 70)) victim.shutDown();
  else victim.crash('process');
  injector.impose(victim, { isDown: true }, logUniform(random, 1, 500));
  return `${victim.name} restarts with local reads ${localReads ? 'on' : 'off'}`;
}
