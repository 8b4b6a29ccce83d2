/** The result of one poll of the member that serves the dashboard. */
import type { Member, StatusResponse } from '../api/messages.ts';
import type { Metrics } from '../api/metrics.ts';

export interface Snapshot {
  readonly at: Date;
  readonly metrics: Metrics;
  readonly status: StatusResponse;
  /** A learner does not serve the member list, so there it has only the learner itself. */
  readonly members: readonly Member[];
}

/** Checks whether the member belongs to a fleet, whose leader manages the membership. */
export function isFleet({ metrics }: Snapshot): boolean {
  return metrics.value('quorate_fleet_seats') !== undefined;
}
