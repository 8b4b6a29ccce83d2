/** Orders the addresses of a name, so that successive dials of an endpoint try all of them. */
import type { Endpoint } from './endpoint.ts';

interface Address {
  readonly address: string;
  readonly family: number;
}

/** The order of each endpoint's latest dial. */
const lastOrders = new WeakMap<Endpoint, readonly Address[]>();

/**
 * Returns the addresses in the order in which to try them. The first dial keeps the resolver's order,
 * and so does a reconnect, which replaces an established connection. Any other dial starts one address
 * further than the previous one. It counts in the sorted list of addresses, because a DNS server that
 * rotates its responses could otherwise put the same address first every time.
 */
export function arrangeAddresses(
  endpoint: Endpoint,
  found: readonly Address[],
  isReconnect: boolean,
): readonly Address[] {
  const previous = lastOrders.get(endpoint);
  const order = previous === undefined || isReconnect ? found : rotated(found, previous);
  // A reconnect must not restart the rotation, or trials would reach only the second address.
  if (previous === undefined || !isReconnect) lastOrders.set(endpoint, order);
  return order;
}

/** Each family keeps its positions, because the less preferred one may have no route. */
function rotated(found: readonly Address[], previous: readonly Address[]): Address[] {
  return found.map((one) => {
    const family = found.filter((other) => other.family === one.family);
    const sorted = family.map(({ address }) => address).sort();
    const last = previous.find((other) => other.family === one.family)?.address ?? '';
    const start = sorted.filter((address) => address <= last).length;
    return { address: sorted[(start + family.indexOf(one)) % sorted.length]!, family: one.family };
  });
}
