/** Exports the state of a fleet as metrics on each replica, and warns when a voter is down. */
import { type Clock, formatId, type Logger, type Meter, Problems } from '@quorate/base';
import type { FleetStatusResponse, PeerSeatResponse } from '@quorate/proto';
import { downMs } from '../discovery/seat-rules.ts';

export interface FleetMonitorOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  /** Logger for warnings that must always be visible. */
  readonly notices: Logger;
}

export class FleetMonitor {
  readonly #problems: Problems;
  #response: PeerSeatResponse | undefined;

  constructor({ clock, meter, notices }: FleetMonitorOptions, hasSeat: () => boolean) {
    this.#problems = new Problems({ clock, logger: notices });
    const gauge = (name: string, help: string, read: () => number | boolean | undefined): void =>
      meter.observedGauge({ name, help }, () => Number(read() ?? 0));
    const status = (): FleetStatusResponse | undefined => this.#response?.status;
    gauge('quorate_fleet_has_seat', 'Whether this replica is a voter.', hasSeat);
    gauge(
      'quorate_fleet_has_leader',
      "Whether the leader confirmed this replica's last report.",
      () => !!this.#response,
    );
    gauge('quorate_fleet_replicas', 'Replicas, with or without a seat.', () => this.#response?.replicaCount);
    gauge('quorate_fleet_seats', 'Target number of voters.', () => status()?.seats);
    gauge('quorate_fleet_voters', 'Voters that are running.', () => status()?.voters);
    gauge('quorate_fleet_spares', 'Replicas that would take a vacant seat.', () => status()?.spares);
    gauge('quorate_fleet_handover', 'Whether a seat is being handed over.', () => status()?.handover);
    gauge('quorate_fleet_can_lose_voter', 'Whether any one replica may be stopped.', () => status()?.canLoseVoter);
  }

  /** Takes the leader's confirmed response to the latest report, or undefined if there was none. */
  update(response: PeerSeatResponse | undefined): void {
    this.#response = response;
    if (response?.status === undefined) return;
    const { replicas, spares } = response.status;
    const down = replicas.filter(({ role, absentMs }) => role === 'voter' && absentMs >= downMs);
    this.#problems.report(
      'voter down',
      down[0] && {
        level: 'warn',
        message: 'a voter of the fleet is down; do not stop another replica until it is back or replaced',
        facts: { voters: down.map(({ name, memberID }) => name || formatId(memberID)).join(), spares },
        solution: 'all voters of the fleet are running',
      },
    );
  }
}
