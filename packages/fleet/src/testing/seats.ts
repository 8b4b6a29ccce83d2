/** Builders for the leader's view of a fleet. Replicas are numbered by their hosts. */
import { BootstrapPeer } from '@quorate/proto';
import type { Candidate, SeatHolder } from '../seat-rules.ts';

export function replica(host: number, changes: Partial<Candidate> = {}): Candidate {
  const peer = BootstrapPeer.create({
    name: `h${host}`,
    peerUrls: [`http://h${host}:2380`],
    incarnation: BigInt(host),
  });
  return { ...peer, isStable: true, isBackingOff: false, uptimeMs: 0, ...changes };
}

/** Returns a healthy voter. By default, an absent one is disconnected. */
export function member(
  host: number,
  { leaving = false, voters = 3, ...changes }: Partial<SeatHolder> & { leaving?: boolean; voters?: number } = {},
): SeatHolder {
  const { name, peerUrls, incarnation } = replica(host);
  return {
    id: BigInt(host),
    name,
    peerUrls,
    incarnation,
    zone: '',
    isLearner: false,
    absentMs: undefined,
    disconnectedMs: changes.absentMs,
    isStable: changes.absentMs === undefined,
    log: 'current',
    report: { replica: replica(host), voters, leaving },
    ...changes,
  };
}
