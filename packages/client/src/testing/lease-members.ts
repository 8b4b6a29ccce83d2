/** Fake members that renew leases with a chosen TTL, and can delay or drop their responses. */
import { LeaseKeepAliveRequest, LeaseKeepAliveResponse, ResponseHeader, Status } from '@quorate/proto';
import type { FakeNetwork, FakeStream } from './fake-network.ts';
import type { VirtualClock } from './virtual-clock.ts';

export class LeaseMembers {
  /** TTL in seconds by lease id. A missing lease has expired. */
  readonly ttls: Map<bigint, number> = new Map();
  /** Expiry time of each lease, as tracked by the members. */
  readonly expiryMs: Map<bigint, number> = new Map();
  /** Members that accept renewals but never respond. */
  readonly mute: Set<string> = new Set();
  /** Response delay in milliseconds. */
  delayMs = 0;
  readonly renewals: { readonly endpoint: string; readonly id: bigint; readonly atMs: number }[] = [];
  readonly #clock: VirtualClock;
  readonly #streams = new Set<FakeStream>();

  constructor(network: FakeNetwork, clock: VirtualClock) {
    this.#clock = clock;
    network.serveStream = (stream) => this.#serve(stream);
  }

  get streams(): readonly FakeStream[] {
    return [...this.#streams];
  }

  /** Every renewal, formatted as `id@time`. */
  get log(): string[] {
    return this.renewals.map(({ id, atMs }) => `${id}@${Math.round(atMs)}`);
  }

  cut(endpoint?: string, details = 'Connection dropped'): void {
    for (const stream of this.streams) {
      if (endpoint !== undefined && stream.endpoint !== endpoint) continue;
      this.#streams.delete(stream);
      stream.fail(Status.UNAVAILABLE, details);
    }
  }

  #serve(stream: FakeStream): void {
    this.#streams.add(stream);
    stream.onCancel = () => this.#streams.delete(stream);
    stream.onRequest = (bytes) => {
      const { id } = LeaseKeepAliveRequest.decode(bytes);
      const { endpoint } = stream;
      this.renewals.push({ endpoint, id, atMs: this.#clock.nowMs() });
      if (this.mute.has(endpoint)) return;
      const ttl = this.#renew(id);
      const response = LeaseKeepAliveResponse.create({ header: ResponseHeader.create({ revision: 1 }), id, ttl });
      const send = (): void => stream.send(LeaseKeepAliveResponse.encode(response));
      if (this.delayMs === 0) send();
      else this.#clock.after(this.delayMs, send);
    };
  }

  /** Renews a lease and returns its TTL, or 0 if it has expired. */
  #renew(id: bigint): number {
    const now = this.#clock.nowMs();
    if ((this.expiryMs.get(id) ?? Number.POSITIVE_INFINITY) <= now) this.ttls.delete(id);
    const ttl = this.ttls.get(id) ?? 0;
    this.expiryMs.set(id, now + ttl * 1_000);
    return ttl;
  }
}
