/** The state that a fleet must reach after every fault and operation, without an operator's help. */
import { pick } from '../../cluster/random.ts';
import type { Fleet } from './fleet.ts';
import { countIn, unevenZones, votersIn } from './fleet-checks.ts';
import type { Replica } from './replica.ts';

/** For some seconds, the leader counts a spare that has disappeared, and a voter that failed repeatedly as down. */
const statusAttemptsMax = 30;
/** Time that a replica needs to clear its directory after its member has stopped, on the slowest disk. */
const retirementMsMax = 3_000;
/** Seats do not move to a zone that kept failing for up to 16 grace periods. */
const spreadingMsMax = 180_000;

/** Whether every seat is filled, no handover is in progress, and all voters are running, connected and agree on that. */
export function isIdle({ checks, voters, options, replicas, cluster }: Fleet): boolean {
  const ids = votersIn(checks.members).join();
  const agrees = ({ sim: { serving, url } }: Replica): boolean =>
    serving !== undefined &&
    checks.isMember(serving.identity.memberId) &&
    votersIn(serving.state.members.records()).join() === ids &&
    !replicas.some(({ sim }) => cluster.network.isPartitioned(sim.url, url));
  return checks.members.length === options.voters && voters.length === options.voters && voters.every(agrees);
}

/** Names what is missing for a settled fleet, apart from the spread over zones, or returns undefined. */
export function unsettled(fleet: Fleet): string | undefined {
  if (!isIdle(fleet)) return `exactly ${fleet.options.voters} voters and no learner`;
  const { checks, replicas, voters } = fleet;
  const moved = voters.find((voter) => checks.memberOn(voter)!.peerUrls.join() !== voter.sim.url);
  if (moved !== undefined) return `the member list to have the address of ${moved.name}`;
  const busy = replicas.find((one) => one.isLeaving || !one.db || (one.sim.running && !voters.includes(one)));
  return busy && `${busy.name} to ${busy.isLeaving ? 'leave' : 'become a voter or a client'}`;
}

/** Waits as an operator does between two changes: until the previous one has taken effect. */
export async function settled(fleet: Fleet): Promise<void> {
  await fleet.waitFor(() => unsettled(fleet));
  // Seats move between zones only after a period without faults.
  if (fleet.context.injector.isInjecting) return;
  const uneven = (): string | undefined =>
    unevenZones(fleet.voters, fleet.replicas)?.replace(/^/, 'a seat to move to zone ');
  await fleet.waitFor(() => unsettled(fleet) ?? uneven(), spreadingMsMax);
}

/** Requires that a replica reports the settled fleet as it is. `leftCount` replicas are no longer spares. */
export async function expectStatus(fleet: Fleet, leftCount = 0): Promise<void> {
  const { cluster, random, replicas, voters, spares, zones } = fleet;
  const { db, name } = pick(random, replicas);
  const canLoseZone = zones.length > 0 && zones.every((zone) => 2 * countIn(zone, voters) < voters.length);
  const expected = [voters.length, voters.length, spares.length - leftCount, false, true, canLoseZone].join();
  for (let attempt = 1; ; attempt++) {
    const status = await db!.cluster.fleetStatus().catch(() => undefined);
    const fields = ['seats', 'voters', 'spares', 'handover', 'canLoseVoter', 'canLoseZone'] as const;
    const found = fields.map((field) => status?.[field]).join();
    if (found === expected) return;
    if (attempt === statusAttemptsMax) throw new Error(`${name} reports the fleet's status ${found}, not ${expected}`);
    await cluster.scheduler.sleep(1_000);
  }
}

/** Waits for a settled fleet, and lists the lost writes and the replicas that have data but no seat. */
export async function checkSettled(fleet: Fleet): Promise<string[]> {
  const { scheduler } = fleet.cluster;
  await settled(fleet);
  const violations = await fleet.site.check();
  const endMs = scheduler.nowMs + retirementMsMax;
  for (const spare of fleet.spares) {
    while (scheduler.nowMs < endMs && (await spare.hasData())) await scheduler.sleep(100);
    if (await spare.hasData()) violations.push(`${spare.name} has data but no seat`);
  }
  return violations;
}
