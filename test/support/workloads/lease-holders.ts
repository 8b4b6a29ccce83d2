/**
 * Clients that keep leases alive through followers and record the timing needed to detect early or
 * late expiration. Times come from `performance.now()`.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { Client, type ClientDuplexStream, credentials, Metadata } from '@grpc/grpc-js';
import { LeaseKeepAliveRequest, LeaseKeepAliveResponse, services } from '@quorate/proto';
import type { KvdProcess } from '../servers/kvd-process.ts';

const { path } = services.lease.methods.leaseKeepAlive;
/** Interval between checks for leases that need renewal. */
const lookMs = 50;

/**
 * Flags that make members log when they become primary lessor, which {@link countingSince} reads.
 */
export const logsCounting: readonly string[] = ['--log-level', 'info'];

/**
 * Returns the times, in ascending order, at which a member became primary lessor. This happens on
 * every leader change, with or without a crash, and resets every lease to its full TTL. All members
 * must run with {@link logsCounting}.
 */
export function countingSince(members: readonly KvdProcess[]): number[] {
  const lines = members.flatMap((member) => member.log().split('\n'));
  const times = lines
    .filter((line) => line.includes('"became primary lessor"'))
    .map((line) => Date.parse((JSON.parse(line) as { ts: string }).ts));
  const sinceMs = Date.now() - performance.now();
  return times.map((atMs) => atMs - sinceMs).sort((a, b) => a - b);
}

/** A lease from its holder's point of view. */
export class HeldLease {
  readonly id: bigint;
  readonly ttlMs: number;
  readonly keys: readonly string[];
  /**
   * Send time of the last successful renewal. The lease must live for at least one TTL after it.
   */
  grantedMs: number;
  /** Send time of the last renewal, acknowledged or not. It may take effect at any later time. */
  sentMs: number;
  /** Time at which the holder stops renewing. */
  keepUntilMs: number = Number.POSITIVE_INFINITY;
  /** Time at which the lease was first observed to have expired. */
  goneMs: number = Number.POSITIVE_INFINITY;
  readonly problems: string[] = [];
  renewals = 0;

  constructor(id: bigint, ttlSeconds: number, keys: readonly string[], grantedMs: number) {
    this.id = id;
    this.ttlMs = ttlSeconds * 1_000;
    this.keys = keys;
    this.grantedMs = grantedMs;
    this.sentMs = grantedMs;
  }

  renewed(sentMs: number, ttlSeconds: number): void {
    if (ttlSeconds <= 0) {
      this.gone('a renewal returned a TTL of 0');
      return;
    }
    if (ttlSeconds * 1_000 !== this.ttlMs) this.problems.push(`renewed for ${ttlSeconds} s`);
    if (this.goneMs < sentMs) this.problems.push(`renewed ${(sentMs - this.goneMs).toFixed(0)} ms after it was gone`);
    this.grantedMs = Math.max(this.grantedMs, sentMs);
    this.renewals++;
  }

  /** Records that a member reported the lease as expired. */
  gone(how: string): void {
    const nowMs = performance.now();
    if (this.goneMs < nowMs) return;
    this.goneMs = nowMs;
    const earlyMs = this.grantedMs + this.ttlMs - nowMs;
    if (earlyMs > 0) this.problems.push(`gone ${earlyMs.toFixed(0)} ms too early: ${how}`);
  }
}

/** A client that renews its leases over a keepalive stream to one member at a time. */
export class LeaseHolder {
  readonly #leases: readonly HeldLease[];
  readonly #pick: () => KvdProcess;
  readonly #running: Promise<void>;
  #isEnding = false;

  /** `pick` chooses the member for each call. */
  constructor(leases: readonly HeldLease[], pick: () => KvdProcess) {
    this.#leases = leases;
    this.#pick = pick;
    this.#running = this.#run();
  }

  end(): Promise<void> {
    this.#isEnding = true;
    return this.#running;
  }

  async #run(): Promise<void> {
    while (!this.#isEnding) {
      const client = new Client(this.#pick().endpoint, credentials.createInsecure(), {
        'grpc.use_local_subchannel_pool': 1,
      });
      const call = client.makeBidiStreamRequest(
        path,
        (request: LeaseKeepAliveRequest) => LeaseKeepAliveRequest.encode(request),
        (bytes: Buffer) => LeaseKeepAliveResponse.decode(bytes),
        new Metadata(),
      );
      await this.#serve(call);
      client.close();
    }
  }

  /** Renews leases until the stream closes or a response times out. */
  async #serve(call: ClientDuplexStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>): Promise<void> {
    const asked = new Map<HeldLease, number>();
    let isOver = false;
    call.on('data', ({ id, ttl }: LeaseKeepAliveResponse) => {
      const lease = this.#leases.find((one) => one.id === id)!;
      lease.renewed(asked.get(lease)!, ttl);
      asked.delete(lease);
    });
    call.on('error', () => (isOver = true));
    call.on('end', () => (isOver = true));
    while (!isOver && !this.#isEnding) {
      const nowMs = performance.now();
      for (const lease of this.#leases) {
        const sentMs = asked.get(lease);
        if (sentMs !== undefined) isOver ||= nowMs - sentMs > lease.ttlMs / 2;
        else if (nowMs < lease.keepUntilMs && nowMs - lease.grantedMs > lease.ttlMs / 4) {
          asked.set(lease, nowMs);
          lease.sentMs = nowMs;
          call.write(LeaseKeepAliveRequest.create({ id: lease.id }));
        }
      }
      await pause(lookMs);
    }
    call.cancel();
  }
}
