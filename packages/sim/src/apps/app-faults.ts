/** Faults of application processes and of their connections. All of them end by themselves. */
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { FaultContext, FaultType } from '../faults/injector.ts';
import { untilTimerMs } from '../faults/timer-races.ts';
import type { SimApp } from './sim-app.ts';
import { appsOf } from './sim-apps.ts';

type InjectAppFault = (app: SimApp, context: FaultContext) => string;

export const appFaults: readonly FaultType[] = [
  appFault('app-crash', 4, crashApp),
  appFault('app-pause', 5, pauseApp),
  appFault('app-partition', 6, partition),
  appFault('connection-reset', 4, resetApp),
  appFault('flaky-connections', 6, flaky),
];

/** Returns a fault of one of the applications that `fits`, preferably the one that triggered it. */
export function appFault(
  name: string,
  weight: number,
  inject: InjectAppFault,
  fits?: (app: SimApp) => boolean,
): FaultType {
  return {
    name,
    weight,
    inject: (context) => {
      const { cluster, random, injector, origin } = context;
      const targets = appsOf(cluster).all.filter((app) => app.isTarget && fits?.(app) !== false);
      // Some faults outlast a lease, and some do not.
      const { faultMsMax } = appsOf(cluster);
      const forMs = chance(random, 35) ? logUniform(random, 1, faultMsMax) : 1 + random.below(faultMsMax);
      if (targets.length === 0) return undefined;
      const own = targets.find(({ process }) => process === origin?.process);
      const strike = (app: SimApp, durationMs: number): string => {
        const text = `the recovery of ${app.name}`;
        const recovery = () => ({ source: 'timer', kind: text, text, process: app.process! }) as const;
        injector.after(durationMs, () => injector.recovering([], recovery));
        return inject(app, { ...context, forMs: durationMs });
      };
      if (own === undefined || chance(random, 15)) return strike(pick(random, targets), forMs);
      const racingMs = chance(random, 40) ? untilTimerMs(context, faultMsMax) : undefined;
      return strike(own, racingMs ?? forMs);
    },
  };
}

export function crashApp(app: SimApp, { injector, forMs }: Pick<FaultContext, 'injector' | 'forMs'>): string {
  app.crashCount++;
  app.crash();
  injector.hold({ members: [], end: () => --app.crashCount === 0 && app.start() }, forMs);
  return `${app.name} crashes and is down for ${forMs} ms`;
}

export function pauseApp(app: SimApp, { forMs }: Pick<FaultContext, 'forMs'>): string {
  app.pause(forMs);
  return `${app.name} pauses for ${forMs} ms`;
}

function partition(app: SimApp, { random, victim, forMs }: FaultContext): string {
  const direction = pick(random, ['both', 'requests', 'responses'] as const);
  const isTotal = chance(random, 60);
  app.cut(forMs, isTotal ? undefined : [victim.name], direction);
  const what = { both: 'is partitioned from', requests: 'cannot send to', responses: 'cannot receive from' };
  return `${app.name} ${what[direction]} ${isTotal ? 'all members' : victim.name} for ${forMs} ms`;
}

export function resetApp(app: SimApp): string {
  app.resetConnections();
  return `the connections of ${app.name} are reset`;
}

function flaky(app: SimApp, { random, forMs }: FaultContext): string {
  const percent = logUniform(random, 2, 30);
  app.makeFlaky(10 * percent, forMs);
  return `${percent}% of the messages of ${app.name} reset their connection for ${forMs} ms`;
}
