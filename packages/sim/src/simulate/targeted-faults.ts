/**
 * Faults with a given target and duration, for scripts, and the types of faults that only
 * `simulate` plans. Each function injects one, and returns its line for the timeline.
 */
import { services } from '@quorate/proto';
import { appFault, crashApp, pauseApp } from '../apps/app-faults.ts';
import type { Direction, SimApp } from '../apps/sim-app.ts';
import { appsOf } from '../apps/sim-apps.ts';
import type { SimProcess } from '../cluster/process.ts';
import { chance, pick } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { linksBetween } from '../cluster/sim-network.ts';
import type { FaultContext, FaultType, Link } from '../faults/injector.ts';

export type TimedFault = 'crash' | 'pause' | 'partition';
type TimedContext = Pick<FaultContext, 'cluster' | 'injector' | 'forMs'>;

/** How long before a watcher reconnects the history is compacted. */
export const compactionLeadMs = 200;
/** The processes that have opened a watch. */
export const watchers: WeakSet<SimProcess> = new WeakSet();

/** Partitions a process after a read or a sent write, so that the state on which it acts becomes stale. */
export const lateWrite: FaultType = appFault('late-write', 1, (app, context) =>
  disturbProcess(context, 'partition', app),
);

/** Pauses a process for as long as a fault may last, which outlasts its leases and an election. */
export const longPause: FaultType = appFault('long-pause', 1, (app, { cluster }) =>
  pauseApp(app, { forMs: appsOf(cluster).faultMsMax }),
);

export function disturbProcess(context: TimedContext, fault: TimedFault, app: SimApp): string {
  if (fault !== 'partition') return (fault === 'crash' ? crashApp : pauseApp)(app, context);
  app.cut(context.forMs);
  return `${app.name} is partitioned from all members for ${context.forMs} ms`;
}

export function disturbMember(context: TimedContext, fault: TimedFault, member: SimMember): string {
  const { injector, forMs } = context;
  switch (fault) {
    case 'crash':
      member.crash('process');
      injector.impose(member, { isDown: true }, forMs);
      return `${member.name} crashes and is down for ${forMs} ms`;
    case 'pause':
      injector.impose(member, { isPaused: true }, forMs);
      return `${member.name} pauses for ${forMs} ms`;
    case 'partition':
      partitionMember(context, member, 'both');
      return `${member.name} is partitioned from the other members for ${forMs} ms`;
  }
}

/** Blocks the traffic between `member` and the named members, or all others. */
export function partitionMember(
  { cluster, injector, forMs }: TimedContext,
  member: SimMember,
  direction: Direction,
  names?: readonly string[],
): void {
  const others = cluster.members.filter(({ name }) => names?.includes(name) ?? true);
  const isCut = ([from]: Link): boolean => direction !== (from === member ? 'responses' : 'requests');
  injector.disturb(linksBetween([member], others).filter(isCut), { isCut: true }, forMs);
}

export function skewClock(app: SimApp, offsetMs: number): string {
  app.hostClock.wallOffsetMs = offsetMs;
  return `the clock of ${app.name} is now ${Math.abs(offsetMs)} ms ${offsetMs < 0 ? 'behind' : 'ahead'}`;
}

export function clockSkew(clockSkewMs: number): FaultType {
  return appFault('clock-skew', 1, (app, { random }) => {
    // The extremes are the most likely to break an assumption.
    const shiftMs = chance(random, 60) ? pick(random, [0, clockSkewMs]) : (clockSkewMs * random.below(1_000)) / 1_000;
    return skewClock(app, Math.floor(shiftMs) - Math.floor(clockSkewMs / 2));
  });
}

/**
 * Withholds all responses for as long as a fault may last. The client retries a write exactly once,
 * which hides any shorter outage, so only this one makes a call reject although it has committed.
 */
export function lostResponse(resets: boolean): FaultType {
  return appFault('lost-response', 6, (app, { cluster }) => {
    const { faultMsMax } = appsOf(cluster);
    app.cut(faultMsMax, undefined, 'responses');
    return `${app.name} receives no responses for ${faultMsMax} ms${resetIf(resets, app)}`;
  });
}

/** Partitions a process that watches, and compacts the revisions that it misses. */
export function missedHistory(resets: boolean): FaultType {
  const inject = (app: SimApp, context: FaultContext): string => {
    const { cluster, injector, forMs } = context;
    const seenRevision = cluster.truth.lastRevision;
    const compact = (): unknown => cluster.truth.lastRevision > seenRevision + 1 && compactHistory(cluster);
    injector.hold({ members: [], end: compact }, forMs - compactionLeadMs);
    return disturbProcess(context, 'partition', app) + resetIf(resets, app);
  };
  return appFault('missed-history', 1, inject, (app) => app.alive && watchers.has(app.process!));
}

/** Asks the leader, if there is one, to compact all history. Resolves with its response. */
export function compactHistory(cluster: SimCluster): Promise<unknown> | undefined {
  const [leader, revision] = [cluster.leader(), cluster.truth.lastRevision];
  if (leader === undefined) return undefined;
  cluster.trace.addFault(`${leader.name} is asked to compact at revision ${revision}`);
  return cluster.requests.send(leader, services.kv.methods.compact, { revision });
}

/** A connection that survives a partition delivers its messages afterward. */
function resetIf(resets: boolean, app: SimApp): string {
  if (resets) app.resetConnections();
  return resets ? ', and its connections are reset' : '';
}
