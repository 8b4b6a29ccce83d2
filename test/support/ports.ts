/** Allocates ports for test processes. */
import { freePorts } from '@quorate/base/testing';

export { freePorts, Ports } from '@quorate/base/testing';

/** A member's name and loopback ports, and the `--initial-cluster` that it starts with. */
export interface MemberLocation {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly initialCluster: string;
}

/** Allocates ports for a new cluster whose members are named m1, m2, … */
export async function clusterLocations(size: number): Promise<MemberLocation[]> {
  const ports = await freePorts(2 * size);
  const members = Array.from({ length: size }, (_, i) => ({
    name: `m${i + 1}`,
    clientPort: ports[2 * i]!,
    peerPort: ports[2 * i + 1]!,
  }));
  const initialCluster = members.map(({ name, peerPort }) => `${name}=http://127.0.0.1:${peerPort}`).join(',');
  return members.map((member) => ({ ...member, initialCluster }));
}
