/** Exports the state of a fleet as metrics on each replica, and warns when its quorum or its data is at risk. */
import { type Clock, formatId, type Logger, type Meter, type Problem, Problems } from '@quorate/base';
import type { FleetSettings } from '@quorate/formation';
import type { FleetStatusResponse, PeerSeatResponse } from '@quorate/proto';
import type { Findings } from './fleet-status.ts';
import { isDiverged, setAsideMax } from './retirement.ts';
import { downMs } from './seat-rules.ts';

export interface FleetMonitorOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly settings: FleetSettings;
  /** Logger for warnings that must always be visible. */
  readonly notices: Logger;
}

/** What the monitor reads from its replica. */
export interface MonitoredReplica {
  hasSeat(): boolean;
  secondCluster(): string | undefined;
}

/** Longer than it usually takes to move a seat back to a zone that has returned. */
const unevenMaxMs = 600_000;

export const setAsideAdvice = 'see "Set-aside data" in docs/fleet-operations.md';

export class FleetMonitor {
  readonly #clock: Clock;
  readonly #problems: Problems;
  readonly #replica: MonitoredReplica;
  #setAside: readonly string[] = [];
  #response: PeerSeatResponse | undefined;
  /** Since when the fleet has had zones, but could not lose one. */
  #unevenSinceMs: number | undefined;

  constructor({ clock, meter, settings, notices }: FleetMonitorOptions, replica: MonitoredReplica) {
    this.#replica = replica;
    this.#clock = clock;
    this.#problems = new Problems({ clock, logger: notices });
    const gauge = (name: string, help: string, read: () => number | boolean | undefined): void =>
      meter.observedGauge({ name, help }, () => Number(read() ?? 0));
    const status = (): FleetStatusResponse | undefined => this.#response?.status;
    gauge('quorate_fleet_has_seat', 'Whether this replica is a voter.', replica.hasSeat);
    gauge(
      'quorate_fleet_has_leader',
      "Whether the leader confirmed this replica's last report.",
      () => !!this.#response,
    );
    gauge('quorate_fleet_replicas', 'Replicas, with or without a seat.', () => this.#response?.replicaCount);
    gauge('quorate_fleet_seats', 'Target number of voters.', () => status()?.seats ?? settings.voters);
    gauge('quorate_fleet_voters', 'Voters that are running.', () => status()?.voters);
    gauge('quorate_fleet_spares', 'Replicas that would take a vacant seat.', () => status()?.spares);
    gauge('quorate_fleet_handover', 'Whether a seat is being handed over.', () => status()?.handover);
    gauge('quorate_fleet_can_lose_voter', 'Whether any one replica may be stopped.', () => status()?.canLoseVoter);
    gauge('quorate_fleet_set_aside', 'Data directories that this replica has set aside.', () => this.findings.setAside);
    gauge('quorate_fleet_diverged', 'Whether this replica holds diverged data.', () => this.findings.hasDiverged);
    gauge(
      'quorate_fleet_second_cluster',
      'Whether this replica has found a second cluster.',
      () => this.findings.secondCluster !== '',
    );
    if (settings.zone === undefined) return;
    gauge('quorate_fleet_zones', 'Zones that have a running voter.', () => status()?.zones);
    gauge('quorate_fleet_can_lose_zone', 'Whether any one zone may be stopped.', () => status()?.canLoseZone);
  }

  get findings(): Findings {
    const secondCluster = this.#replica.secondCluster() ?? '';
    return { setAside: this.#setAside.length, hasDiverged: this.#setAside.some(isDiverged), secondCluster };
  }

  /** Takes the paths of the data that is set aside. */
  updateSetAside(paths: readonly string[]): void {
    this.#setAside = paths;
    const facts = { directories: paths.join(), advice: setAsideAdvice };
    const diverged = 'this replica has set aside data that may have acknowledged writes that the cluster lacks';
    const full = 'this replica takes no seat until some of its set-aside data is deleted';
    const report = (name: string, isActive: boolean, message: string): void =>
      this.#problems.report(name, isActive ? { level: 'warn', message, facts } : undefined);
    report('diverged data', paths.some(isDiverged), diverged);
    report('too much set aside', paths.length >= setAsideMax, full);
  }

  /** Takes the reason why the only leader that responds rejects this replica's member, if it does. */
  updateRejection(reason: string | undefined): void {
    const message = 'this replica cannot follow the leader that it found; keep its data directory';
    const facts = { reason, advice: 'see "When a replica cannot heal" in docs/recovery.md' };
    this.#problems.report('foreign leader', reason === undefined ? undefined : { level: 'warn', message, facts });
  }

  /** Takes the leader's confirmed response to the latest report, or undefined if there was none. */
  update(response: PeerSeatResponse | undefined): void {
    this.#response = response;
    if (response?.status === undefined) return;
    this.#checkVoters(response.status);
    this.#checkZones(response.status);
  }

  #checkVoters({ replicas, spares }: FleetStatusResponse): void {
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

  #checkZones({ seats, zones, canLoseZone }: FleetStatusResponse): void {
    const nowMs = this.#clock.nowMs();
    this.#unevenSinceMs = zones === 0 || seats === 1 || canLoseZone ? undefined : (this.#unevenSinceMs ?? nowMs);
    const problem: Problem = {
      level: 'warn',
      message: 'the fleet would not survive the loss of a zone; run replicas with cluster.zone in three or more zones',
      facts: { zones },
      solution: 'the fleet would survive the loss of a zone',
    };
    this.#problems.report('uneven zones', nowMs - (this.#unevenSinceMs ?? nowMs) >= unevenMaxMs ? problem : undefined);
  }
}
