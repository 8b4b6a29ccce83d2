/**
 * Puts one or two TCP balancers between the remote clients and the members. A client then lists only
 * their addresses, and must leave a faulty member by dialing the same address again. The progress
 * checks of the client workloads apply unchanged.
 */
import { appsOf } from '../../apps/sim-apps.ts';
import { SimBalancer } from '../../apps/sim-balancer.ts';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { WorkloadType } from '../workload.ts';

export const balancerWorkload: WorkloadType = {
  name: 'client-balancers',
  testsClient: true,
  isModifier: true,
  sizes: [3],
  // The last two bring their own cluster.
  excludes: ['embedded', 'shared-directory', 'fleet', 'client-full-store', 'client-restores'],
  start({ cluster, random, trace }) {
    for (const name of pick(random, [['lb1'], ['lb1', 'lb2']])) {
      const ejects = chance(random, 50);
      const ejectAfterMs = ejects ? logUniform(random, 500, 30_000) : Number.POSITIVE_INFINITY;
      appsOf(cluster).balancers.set(name, new SimBalancer(cluster, random, ejectAfterMs));
      const policy = ejects ? `ejects an unhealthy member after ${ejectAfterMs} ms` : 'has no health checks';
      trace.addFault(`clients connect through the balancer ${name}, which ${policy}`);
    }
    return {};
  },
};
