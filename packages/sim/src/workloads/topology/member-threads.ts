/**
 * Makes the applications of an embedded topology open their members with `thread`. The faults of an
 * application then pause only its own code, and those of a member only the thread.
 */
import { pick } from '../../cluster/random.ts';
import type { FaultType } from '../../faults/injector.ts';
import type { Workload, WorkloadContext, WorkloadType } from '../workload.ts';
import { EmbeddedTopology } from './embedded-topology.ts';
import { type HostedApp, threadPercents } from './hosted-app.ts';
import { ServiceCheck, serviceMsMax } from './service-check.ts';
import { embeddedTopologies } from './topology.ts';

export const memberThreadWorkload: WorkloadType = {
  name: 'member-thread',
  testsClient: true,
  isModifier: true,
  excludes: ['remote'],
  faults: [pauseFault('application'), pauseFault('member'), pauseFault('application and member')],
  start,
};

function pauseFault(part: 'application' | 'member' | 'application and member'): FaultType {
  return {
    name: `pause-${part.replaceAll(' ', '-')}`,
    weight: 2,
    inject: ({ cluster, random, forMs }) => {
      const apps = threadedApps(embeddedTopologies.get(cluster));
      if (apps.length === 0) return undefined;
      const app = pick(random, apps);
      if (part !== 'member') app.pause(forMs);
      if (part !== 'application') app.host.directory.sim.pause(forMs);
      return `the ${part} of ${app.name} paused for ${forMs} ms`;
    },
  };
}

function threadedApps(topology: unknown): HostedApp[] {
  return topology instanceof EmbeddedTopology ? topology.apps.filter((app) => app.alive && app.hasThread) : [];
}

function start(context: WorkloadContext): Workload {
  // Below 100, restarts turn the option on and off.
  threadPercents.set(context.cluster, pick(context.random, [60, 100, 100]));
  return { drill: () => freezeApplication(context) };
}

/**
 * While an application is frozen, its member applies the writes of the others and serves the other
 * processes of its host. Afterward, the application's watch delivers those writes.
 */
async function freezeApplication({ cluster, random, trace }: WorkloadContext): Promise<void> {
  const topology = embeddedTopologies.get(cluster);
  if (!(topology instanceof EmbeddedTopology)) return;
  const { apps } = topology;
  const service = new ServiceCheck(cluster);
  await service.expect(apps, 'before an application freezes');
  const candidates = threadedApps(topology).filter(({ host }) => host.directory.sim.running !== undefined);
  if (candidates.length > 0) {
    const frozen = pick(random, candidates);
    const { process: application } = frozen.handle!;
    trace.addFault(`the application of ${frozen.name} freezes`);
    application.setPaused(true);
    const others = apps.filter((app) => app !== frozen);
    await service.expect(others, `while ${frozen.name} is frozen`);
    const revision = cluster.truth.lastRevision;
    await cluster.waitFor(() => {
      const member = frozen.host.directory.sim.serving;
      const hasApplied = member !== undefined && member.state.store.currentRevision >= revision;
      return hasApplied ? undefined : `the member of the frozen ${frozen.name} to apply revision ${revision}`;
    }, serviceMsMax);
    application.setPaused(false);
    await service.expect(apps, `after ${frozen.name} was frozen`);
  }
  service.close();
}
