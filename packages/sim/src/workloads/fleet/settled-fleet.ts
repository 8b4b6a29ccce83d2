/** The state that a fleet must reach once its faults have ended. */
import type { Random } from '@quorate/base';
import { pick } from '../../cluster/random.ts';
import type { ReplicaHost } from './replica-host.ts';
import type { SimFleet } from './sim-fleet.ts';

/** The leader keeps counting a spare that has disappeared for some seconds. */
const statusAttemptsMax = 30;
/** Time that a replica needs to clear its directory after its member has stopped, on the slowest disk. */
const retirementMsMax = 3_000;
const pollMs = 100;

/** Names what is missing for a settled fleet, or returns undefined. */
export function unsettled(fleet: SimFleet): string | undefined {
  if (!fleet.isIdle) return `exactly ${fleet.settings.voters} voters and no learner`;
  const { hosts, voterHosts } = fleet;
  const isBusy = (host: ReplicaHost): boolean =>
    host.isLeaving || !host.isOpen || (host.sim.running !== undefined && !voterHosts.includes(host));
  const busy = hosts.find(isBusy);
  return busy && `${busy.sim.name} to ${busy.isLeaving ? 'leave' : 'become a voter or a client'}`;
}

/** Requires that a replica reports the settled fleet as it is. `leftCount` hosts are no longer spares. */
export async function expectStatus(fleet: SimFleet, random: Random, leftCount = 0): Promise<void> {
  const { cluster, hosts, settings, site } = fleet;
  const { db, id } = pick(random, site.apps).handle!;
  const expected = [settings.voters, settings.voters, hosts.length - settings.voters - leftCount, false, true].join();
  for (let attempt = 1; ; attempt++) {
    const status = await db.cluster.fleetStatus().catch(() => undefined);
    const found = [status?.seats, status?.voters, status?.spares, status?.handover, status?.canLoseVoter].join();
    if (found === expected) return;
    if (attempt === statusAttemptsMax) throw new Error(`${id} reports the fleet's status ${found}, not ${expected}`);
    await cluster.scheduler.sleep(1_000);
  }
}

/** Lists the replicas of a settled fleet that have data but no seat. */
export async function checkSpares({ cluster: { scheduler }, hosts, voterHosts }: SimFleet): Promise<string[]> {
  const violations: string[] = [];
  for (const host of hosts.filter((one) => !voterHosts.includes(one))) {
    while (scheduler.nowMs < host.retiredMs + retirementMsMax && (await host.hasData())) await scheduler.sleep(pollMs);
    if (await host.hasData()) violations.push(`${host.sim.name} has data but no seat`);
  }
  return violations;
}
