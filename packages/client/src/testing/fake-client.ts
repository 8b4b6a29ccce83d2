/** A client on a fake network and a manual clock. */
import { SeededRandom } from '@quorate/base';
import type { ClientOptions } from '../calls/client-options.ts';
import { Client } from '../client.ts';
import { FakeNetwork } from './fake-network.ts';
import { VirtualClock } from './virtual-clock.ts';

export interface FakeClient {
  readonly clock: VirtualClock;
  readonly network: FakeNetwork;
  readonly client: Client;
  /** Returns the endpoints that received calls, in order. */
  at(): string[];
}

export function fakeClient(endpoints: readonly string[], options: Partial<ClientOptions> = {}): FakeClient {
  const clock = new VirtualClock();
  const network = new FakeNetwork(clock);
  const random = new SeededRandom(1);
  const client = new Client({ endpoints, clock, random, transport: network.open, ...options });
  return { clock, network, client, at: () => network.seen.map((seen) => seen.endpoint) };
}

/** Advances the clock until `promise` rejects, and returns the reason. Throws if it resolves. */
export async function rejection(clock: VirtualClock, promise: Promise<unknown>): Promise<unknown> {
  const result = await clock.outcome(promise);
  if (result.status === 'fulfilled') throw new Error('expected a rejection');
  return result.reason;
}
