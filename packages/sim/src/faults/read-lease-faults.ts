/** Faults that target read leases. */
import { services } from '@quorate/proto';
import { chance, logUniform, pick } from '../cluster/random.ts';
import { probe } from '../cluster/requests.ts';
import { linksBetween } from '../cluster/sim-network.ts';
import type { FaultContext, FaultType, Link } from './injector.ts';
import { restart } from './process-faults.ts';

/** Faults that keep a holder from learning of writes while it believes that its lease is valid. */
export const holderFaults: readonly FaultType[] = [
  { name: 'suspension', weight: 1, inject: suspend },
  { name: 'cut-off-holder', weight: 1, inject: cutOff },
  { name: 'stopped-holder', weight: 1, restarts: true, inject: restart },
  { name: 'cut-off-busy-leader', weight: 1, inject: cutOffBusyLeader },
  { name: 'delayed-holder', weight: 1, inject: delay },
  { name: 'unnoticed-transfer', weight: 1, inject: (context) => transfer(context, 0) },
  { name: 'cut-off-after-transfer', weight: 1, inject: (context) => transfer(context, 10 + context.random.below(40)) },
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

/** Delays the messages to the victim. Its own are often lost soon after, so that its hold expires. */
function delay(context: FaultContext): string {
  const { cluster, injector, random, victim } = context;
  const delayMs = logUniform(random, 250, 1_000);
  const forMs = delayMs + context.forMs;
  const isMuted = chance(random, 70);
  injector.disturb(inboundLinks(context), { delayMs }, forMs);
  const outbound = linksBetween([victim], cluster.members).filter(([from]) => from === victim);
  if (isMuted) injector.after(20 + random.below(130), () => injector.disturb(outbound, { isCut: true }, forMs));
  return `messages to ${victim.name} take ${delayMs} ms${isMuted ? ', and its own are lost,' : ''} for ${forMs} ms`;
}

/** Transfers leadership, and cuts off the victim, which may be the leader, after `delayMs`. */
function transfer(context: FaultContext, delayMs: number): string | undefined {
  const { cluster, injector, random, victim } = context;
  const leader = cluster.leader();
  const targets = cluster.members.filter((one) => one !== leader && one !== victim && one.id !== undefined);
  if (leader === undefined || targets.length === 0) return undefined;
  const target = pick(random, targets);
  void cluster.requests.moveLeader(leader, target.id!);
  // An immediate cut is only inbound, so that an old leader can still send the transfer.
  injector.after(delayMs, () => cluster.trace.addFault(cutOff(context, delayMs > 0)));
  return `${leader.name} transfers leadership to ${target.name}`;
}

/** Cuts off the victim, usually in both directions, because a holder that can still send keeps extending its hold. */
function cutOff(context: FaultContext, isTwoWay = chance(context.random, 70)): string {
  const { cluster, injector, victim, forMs } = context;
  const links = isTwoWay ? linksBetween([victim], cluster.members) : inboundLinks(context);
  injector.disturb(links, { isCut: true }, forMs);
  return `messages ${isTwoWay ? 'from and ' : ''}to ${victim.name} are lost for ${forMs} ms`;
}

/** Cuts off the leader for an election, during which its uncommitted tail outgrows the log of its successor. */
function cutOffBusyLeader(context: FaultContext): string | undefined {
  const { cluster, random } = context;
  const victim = cluster.leader();
  if (victim === undefined) return undefined;
  const text = cutOff({ ...context, victim, forMs: 2 * cluster.config.electionMs + random.below(500) }, true);
  const writeCount = logUniform(random, 80, 300);
  for (let i = 0; i < writeCount; i++) void cluster.requests.send(victim, services.kv.methods.deleteRange, probe);
  return `${text}, while it receives ${writeCount} writes`;
}

function inboundLinks({ cluster, victim }: FaultContext): Link[] {
  return linksBetween([victim], cluster.members).filter(([, to]) => to === victim);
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
