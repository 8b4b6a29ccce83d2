/** Faults of the processes that embed a member: graceful shutdowns, and faults of an owner. */
import type { Random } from '@quorate/base';
import { pauseApp } from '../../apps/app-faults.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { FaultType } from '../../faults/injector.ts';
import type { WorkloadContext } from '../workload.ts';
import { calmOf } from './calm.ts';
import { HostedApp } from './hosted-app.ts';

type Strike = (app: HostedApp, forMs: number) => string;

const kill: Strike = (app) => {
  app.crash();
  return `${app.name} is killed`;
};

const close: Strike = (app) => {
  app.close();
  return `${app.name} closes its handle`;
};

export const handleFaults: readonly FaultType[] = [
  { name: 'kill-owner', weight: 6, inject: onApp(kill, { isOwner: true }) },
  { name: 'close-owner', weight: 6, inject: onApp(close, { isOwner: true }) },
  { name: 'pause-owner', weight: 2, inject: onApp((app, forMs) => pauseApp(app, { forMs }), { isOwner: true }) },
  { name: 'close-handle', weight: 4, inject: onApp(close, { isOwner: false }) },
];

/**
 * Stops an owner at some of the moments at which a write has been applied, but not acknowledged.
 * The last one stops as the faults end, so that no later fault helps the others recover.
 */
export function interruptWrites({ cluster, scheduler, random, injector, trace, faultsMs }: WorkloadContext): void {
  if (calmOf(cluster) !== undefined) return;
  const strike = (): void => trace.addFault(injector.isInjecting ? stopOwner(cluster, random) : undefined);
  const gapMs = pick(random, [1_000, 3_000, Number.POSITIVE_INFINITY]);
  let nextMs = gapMs * (0.5 + random.below(100) / 100);
  cluster.truth.onRecorded(() => {
    if (scheduler.nowMs < nextMs || !injector.isInjecting) return;
    nextMs = scheduler.nowMs + gapMs * (0.5 + random.below(100) / 100);
    scheduler.after(logUniform(random, 1, 20) - 1, strike);
  });
  if (chance(random, 60)) scheduler.after(faultsMs - 1, strike);
}

/** Kills or closes an owner. Returns the description, or undefined if there is none. */
export function stopOwner(cluster: SimCluster, random: Random): string | undefined {
  const app = pickApp(cluster, random, true);
  return app && pick(random, [kill, close])(app, 0);
}

function onApp(strike: Strike, { isOwner }: { readonly isOwner: boolean }): FaultType['inject'] {
  return ({ cluster, random, forMs }) => {
    const app = pickApp(cluster, random, isOwner);
    return app && strike(app, forMs);
  };
}

function pickApp(cluster: SimCluster, random: Random, isOwner: boolean): HostedApp | undefined {
  const running = appsOf(cluster).all.filter((app) => app instanceof HostedApp && app.alive) as HostedApp[];
  const apps = running.filter(({ holdsLock }) => holdsLock || !isOwner);
  return apps.length === 0 ? undefined : pick(random, apps);
}
