/** The settings of a member, extended by those that only formation and fleets use. */
import type { DiscoverySettings, MemberConfig } from '@quorate/server';

export interface FormationConfig extends MemberConfig {
  readonly discovery: FormationSettings | undefined;
}

export interface FormationSettings extends DiscoverySettings {
  /** Set for a replica of a fleet, which is a member only while it has a seat. */
  readonly fleet?: FleetSettings | undefined;
}

/** Settings of a fleet: any number of identical replicas, of which the leader seats a few. */
export interface FleetSettings {
  /** Target number of voters. */
  readonly voters: number;
  /** How long a voter may be absent before it is replaced. */
  readonly graceMs: number;
  /** This replica's failure domain, if it has one. Never empty. */
  readonly zone?: string | undefined;
}

/** The peer URL of a member without a cluster. It is kvd's default, which gives both the same ID. */
export const standalonePeerUrl = 'http://localhost:2380';
