/** The state that a deployment must reach after every operation, without an operator's help. */
import type { Container } from './container.ts';
import type { Orchestrator } from './orchestrator.ts';

/** A voter that has failed repeatedly counts as down for some seconds more. */
const statusAttemptsMax = 30;

/** Waits as an operator does between two changes: until the previous one has taken effect. */
export function settled(site: Orchestrator, containers: readonly Container[] = site.containers): Promise<void> {
  const { fleet, cluster, checks } = site;
  return cluster.waitFor(() => {
    checks.observe(containers);
    const voters = checks.votersAmong(containers);
    if (voters.length !== fleet.voters || checks.members.length !== fleet.voters) return `${fleet.voters} voters`;
    const moved = voters.find(({ sim }) => !checks.members.some(({ peerUrls }) => peerUrls.join() === sim.url));
    if (moved !== undefined) return `the member list to have the address of ${moved.sim.name}`;
    const hasRole = (one: Container): boolean =>
      voters.includes(one) ? checks.isMember(one.sim.running?.identity.memberId) : one.sim.running === undefined;
    const busy = containers.find((one) => one.db === undefined || !hasRole(one));
    if (busy !== undefined) return `${busy.sim.name} to become a voter or a client`;
    // Seats move between zones only after a period without faults.
    return site.hasFaults ? undefined : unevenZones(voters, containers);
  }, 180_000);
}

/** Requires a replica of a settled fleet to report correctly whether it can lose a zone. */
export async function expectZoneStatus(site: Orchestrator, { db, sim }: Container): Promise<void> {
  const voters = votersOf(site);
  const expected = site.zones.every((zone) => 2 * countIn(zone, voters) < voters.length);
  for (let attempt = 1; ; attempt++) {
    const status = await db!.cluster.fleetStatus().catch(() => undefined);
    if (status?.canLoseZone === expected) return;
    if (attempt === statusAttemptsMax) throw new Error(`${sim.name} does not report canLoseZone as ${expected}`);
    await site.cluster.scheduler.sleep(1_000);
  }
}

export function votersOf({ checks, containers }: Orchestrator): Container[] {
  return checks.votersAmong(containers);
}

export function sparesOf(site: Orchestrator): Container[] {
  const voters = votersOf(site);
  return site.containers.filter((container) => !voters.includes(container));
}

/** Names a spare whose zone has at least two seats fewer than another. */
function unevenZones(voters: readonly Container[], containers: readonly Container[]): string | undefined {
  const seatsMax = Math.max(...voters.map(({ spec }) => countIn(spec.zone, voters)));
  const spare = containers.find((one) => !voters.includes(one) && countIn(one.spec.zone, voters) <= seatsMax - 2);
  return spare && `a seat to move to zone ${spare.spec.zone}`;
}

function countIn(zone: string | undefined, containers: readonly Container[]): number {
  return containers.filter(({ spec }) => spec.zone === zone).length;
}
