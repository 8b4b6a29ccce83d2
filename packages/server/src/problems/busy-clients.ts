/**
 * Detects clients that leak watches or leases. A leak causes no errors until memory runs out, so
 * this checks the totals and names the client that holds the most.
 */
import type { Problem } from '@quorate/base';

/** The client host with the highest count. */
export interface BusiestClient {
  /** The host's busiest connection, as `host:port`. The port identifies the process. */
  readonly client: string;
  /** Total across all connections from the host. */
  readonly count: number;
}

/** Number of watches or leases on a member, and the busiest client. Both are computed on access. */
export interface ClientLoad {
  readonly count: number;
  readonly busiest: BusiestClient | undefined;
}

const watchesMany = 10_000;
const leasesMany = 5_000;
/** Maximum number of hosts tracked. */
const clientsMax = 1_000;
/** Maximum number of connections tracked per host. */
const connectionsMax = 100;

export function manyWatches(load: ClientLoad): Problem | undefined {
  const { count } = load;
  if (count < watchesMany) return undefined;
  const facts = { watches: count, ...most(load) };
  return { level: 'warn', message: 'too many watches: a client may be leaking them', facts };
}

export function manyLeases(load: ClientLoad): Problem | undefined {
  const { count } = load;
  if (count < leasesMany) return undefined;
  // Only the member that received the grants knows the client.
  const elsewhere =
    load.busiest === undefined ? { advice: 'check the logs of the other members for the client address' } : {};
  const facts = { leases: count, ...most(load), ...elsewhere };
  return { level: 'warn', message: 'too many leases: a client may be leaking them', facts };
}

function most({ busiest, count }: ClientLoad): { client?: string; ofClient?: number } {
  if (busiest === undefined) return {};
  // The client's count includes grants that may not be applied yet.
  return { client: busiest.client, ofClient: Math.min(busiest.count, count) };
}

/** Counts for one client host. */
interface HostCounts {
  count: number;
  /** Counts per connection, for the first connections seen. */
  readonly connections: Map<string, number>;
}

/** Counts resources per client host, for a bounded number of hosts. */
export class ClientCounts {
  readonly #hosts = new Map<string, HostCounts>();

  /**
   * Adds to the count of the connection at `address` (`host:port`). Ignores an undefined address.
   */
  add(address: string | undefined, count = 1): void {
    if (address === undefined) return;
    const host = address.slice(0, address.lastIndexOf(':'));
    const counts = this.#hosts.get(host) ?? { count: 0, connections: new Map<string, number>() };
    if (this.#hosts.size < clientsMax) this.#hosts.set(host, counts);
    counts.count += count;
    const { connections } = counts;
    const known = connections.get(address);
    if (known !== undefined || connections.size < connectionsMax) connections.set(address, (known ?? 0) + count);
  }

  /** The host with the highest count, identified by its busiest connection. */
  get busiest(): BusiestClient | undefined {
    const counts = mostOf(this.#hosts.values(), ({ count }) => count);
    const connection = counts && mostOf(counts.connections, ([, count]) => count);
    return connection && { client: connection[0], count: counts.count };
  }
}

function mostOf<T>(all: Iterable<T>, countOf: (one: T) => number): T | undefined {
  let most: T | undefined;
  for (const one of all) if (most === undefined || countOf(one) > countOf(most)) most = one;
  return most;
}
