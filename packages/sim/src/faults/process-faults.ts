/** Faults of processes and hosts: crashes, power failures, restarts, pauses and wrong clocks. */
import { crashPointNames } from '@quorate/base';
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { CrashKind, HostConditions, SimMember } from '../cluster/sim-member.ts';
import type { FaultContext, FaultType } from './injector.ts';

/** The largest deviation of a drifting clock's rate from virtual time. */
export const clockDriftMax = 0.1;

export const processFaults: readonly FaultType[] = [
  { name: 'crash', weight: 8, restarts: true, inject: (context) => crash(context, [context.victim], 'process') },
  { name: 'power-failure', weight: 12, restarts: true, inject: (context) => crash(context, [context.victim], 'power') },
  { name: 'interrupted-sync', weight: 12, restarts: true, inject: interruptSync },
  {
    name: 'outage',
    weight: 4,
    restarts: true,
    inject: (context) => crash(context, context.cluster.members, drawCrashKind(context)),
  },
  { name: 'crash-point', weight: 16, restarts: true, inject: armCrashPoint },
  { name: 'restart', weight: 4, restarts: true, inject: restart },
  { name: 'pause', weight: 8, inject: hostCondition({ isPaused: true }, 'pauses') },
  { name: 'clock-drift', weight: 2, inject: drift },
  { name: 'clock-jump', weight: 2, inject: jump },
];

export function hostCondition(conditions: Partial<HostConditions>, text: string): (context: FaultContext) => string {
  return ({ victim, injector, forMs }) => {
    injector.impose(victim, conditions, forMs);
    return `${victim.name} ${text} for ${forMs} ms`;
  };
}

export function crash(context: FaultContext, members: readonly SimMember[], kind: CrashKind): string {
  for (const [i, member] of members.entries()) {
    member.crash(kind);
    context.injector.impose(
      member,
      { isDown: true },
      i === 0 ? context.forMs : context.random.below(2 * context.forMs),
    );
  }
  const who = members.length === 1 ? members[0]!.name : 'every member';
  return `${who} ${kind === 'power' ? 'loses power' : 'crashes'} and is down for ${context.forMs} ms`;
}

/** A disk is idle most of the time, so a power failure at a random time rarely tears a write. */
function interruptSync(context: FaultContext): string {
  const { victim, cluster, injector } = context;
  victim.at('sync', () => injector.after(0, () => cluster.trace.addFault(crash(context, [victim], 'power'))));
  return `${victim.name} will lose power during its next sync`;
}

export function drawCrashKind({ random }: FaultContext): CrashKind {
  return chance(random, 70) ? 'power' : 'process';
}

function armCrashPoint(context: FaultContext): string {
  const { random, victim, cluster } = context;
  const name = pick(random, crashPointNames);
  const nth = /^(raft|apply|walBeforeAppend|walAfter(Append|Sync))/.test(name) ? logUniform(random, 1, 20) : 1;
  const kind = drawCrashKind(context);
  // Any member may be the next one to reach a rare point.
  const members = nth === 1 && chance(random, 50) ? cluster.members : [victim];
  for (const member of members) member.arm(name, nth, kind);
  return `${members.map((member) => member.name).join(', ')} will crash at ${name}, hit ${nth} (${kind})`;
}

export function restart({ victim, injector, forMs }: FaultContext): string | undefined {
  if (victim.running === undefined) return undefined;
  victim.shutDown();
  injector.impose(victim, { isDown: true }, forMs);
  return `${victim.name} shuts down gracefully for ${forMs} ms`;
}

function drift({ victim, random, cluster }: FaultContext): string {
  const rate = 1 + (clockDriftMax * (random.below(201) - 100)) / 100;
  victim.clock.setRate(rate);
  cluster.clockDrift = Math.max(cluster.clockDrift, Math.abs(rate - 1));
  return `the clock of ${victim.name} runs at ${rate.toFixed(3)} times the true rate`;
}

function jump({ victim, random, cluster }: FaultContext): string {
  const byMs = pick(random, [-1, 1]) * logUniform(random, 100, 86_400_000);
  victim.clock.wallOffsetMs += byMs;
  cluster.hasClockJumped = true;
  return `the wall clock of ${victim.name} jumps by ${byMs} ms`;
}
