/**
 * Finds clients that open watches or grant leases without end. Neither fails anything until memory
 * runs out, so their number is looked at, and the client that has most of them is named.
 */
import type { Problem } from '@quorate/base';

/** The machine with most of something. */
export interface Busiest {
  /** Its connection with most, as `host:port`: the port leads to the program. */
  readonly client: string;
  /** Of all programs on that machine. */
  readonly count: number;
}

/** What clients hold on a member: both are found out only when they are asked for. */
export interface ClientLoad {
  readonly count: number;
  readonly busiest: Busiest | undefined;
}

const watchesMany = 10_000;
const leasesMany = 5_000;
/** Machines that are told apart. */
const clientsMax = 1_000;
/** Connections of one machine that are. */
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
  // A client is known at the member that it asks.
  const elsewhere = load.busiest === undefined ? { advice: 'check the logs of the other members for the client address' } : {};
  const facts = { leases: count, ...most(load), ...elsewhere };
  return { level: 'warn', message: 'too many leases: a client may be leaking them', facts };
}

function most({ busiest, count }: ClientLoad): { client?: string; ofClient?: number } {
  if (busiest === undefined) return {};
  // Some of its requests may be on their way through the log.
  return { client: busiest.client, ofClient: Math.min(busiest.count, count) };
}

/** Of one machine. */
interface Machine {
  count: number;
  /** The same by connection, for the first ones that there were. */
  readonly connections: Map<string, number>;
}

/** Counts by machine, for a bounded number of machines. */
export class ClientCounts {
  readonly #machines = new Map<string, Machine>();

  /** `address`: `host:port`, as of a connection; undefined is not counted. */
  add(address: string | undefined, count = 1): void {
    if (address === undefined) return;
    const host = address.slice(0, address.lastIndexOf(':'));
    const machine = this.#machines.get(host) ?? { count: 0, connections: new Map<string, number>() };
    if (this.#machines.size < clientsMax) this.#machines.set(host, machine);
    machine.count += count;
    const { connections } = machine;
    const known = connections.get(address);
    if (known !== undefined || connections.size < connectionsMax) connections.set(address, (known ?? 0) + count);
  }

  /** The machine with most, by its connection with most. */
  get busiest(): Busiest | undefined {
    const machine = mostOf(this.#machines.values(), ({ count }) => count);
    const connection = machine && mostOf(machine.connections, ([, count]) => count);
    return connection && { client: connection[0], count: machine.count };
  }
}

function mostOf<T>(all: Iterable<T>, countOf: (one: T) => number): T | undefined {
  let most: T | undefined;
  for (const one of all) if (most === undefined || countOf(one) > countOf(most)) most = one;
  return most;
}
