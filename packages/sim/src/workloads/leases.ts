/**
 * A simulated client that grants leases, attaches keys, renews them through any member, and revokes
 * or abandons some. It checks that a lease lives for its TTL after the last successful renewal was
 * sent, that its keys are deleted together, and that none remain at the end.
 */
import type { LeaseId, Random } from '@quorate/base';
import type { Change } from '@quorate/mvcc';
import {
  KvError,
  LeaseGrantRequest,
  type LeaseKeepAliveRequest,
  type LeaseKeepAliveResponse,
  LeaseRevokeRequest,
  PutRequest,
} from '@quorate/proto';
import type { ClientStream, Reply, ServerCall, ServerStream } from '@quorate/rpc';
import type { Member } from '@quorate/server';
import type { SimMember } from '../cluster/sim-member.ts';
import type { Truth } from '../cluster/truth.ts';
import type { Scheduler } from '../scheduler.ts';
import type { WorkloadType } from './workload.ts';

export interface LeaseClientOptions {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly members: readonly SimMember[];
  readonly truth: Truth;
}

interface Held {
  readonly id: LeaseId;
  readonly ttlMs: number;
  /** Send time of the last successful renewal. */
  grantedMs: number;
  /** Send time of the last renewal attempt. */
  sentMs: number;
  isRevoked: boolean;
  isAbandoned: boolean;
  /** Attached keys whose puts were acknowledged. */
  readonly keys: string[];
}

const heldMax = 3;
const ttlMin = 2;
const ttlSpread = 4;
const tickMs = 500;

export const leaseWorkload: WorkloadType = {
  name: 'leases',
  percent: 40,
  excludes: ['clock-drift'],
  start({ cluster: { members, truth }, scheduler, random }) {
    const client = new LeaseClient({ scheduler, random, members, truth });
    client.start();
    return { stop: () => client.stop() };
  },
};

class LeaseClient {
  readonly #options: LeaseClientOptions;
  readonly #leases: Held[] = [];
  #grants = 0;
  #isCalm = false;
  #isOver = false;

  constructor(options: LeaseClientOptions) {
    this.#options = options;
    options.truth.onRecorded((changes) => this.#recorded(changes));
  }

  /** Number of leases granted so far. */
  get count(): number {
    return this.#leases.length;
  }

  start(): void {
    this.#rest();
  }

  /** From now on, only renews the current leases. */
  calm(): void {
    this.#isCalm = true;
  }

  stop(): void {
    this.#isOver = true;
  }

  /** Returns violations concerning attached keys. Call it after all leases are gone. */
  check(): string[] {
    const { truth } = this.#options;
    return this.#leases.flatMap((lease) => {
      const ends = lease.keys.map((key) => truth.deletedAt(key));
      if (ends.includes(undefined)) return [`lease ${lease.id} is gone, but its keys still exist`];
      if (new Set(ends).size > 1) return [`keys of lease ${lease.id} were deleted at revisions ${ends.join(', ')}`];
      return [];
    });
  }

  #rest(): void {
    const { scheduler, random } = this.#options;
    scheduler.after(random.below(2 * tickMs), () => this.#tick());
  }

  #tick(): void {
    if (this.#isOver) return;
    const { random, scheduler } = this.#options;
    const held = this.#leases.filter((lease) => !lease.isAbandoned);
    if (held.length < heldMax && !this.#isCalm) this.#grant();
    for (const lease of held) {
      const dice = random.below(60);
      if (dice === 0 && !this.#isCalm) this.#revoke(lease);
      if (dice <= 2 && !this.#isCalm) lease.isAbandoned = true;
      else if (scheduler.nowMs - lease.sentMs > lease.ttlMs / 3) this.#renew(lease);
    }
    this.#rest();
  }

  #member(): Member | undefined {
    const { members, random } = this.#options;
    return members[random.below(members.length)]!.running;
  }

  #grant(): void {
    const { random, scheduler } = this.#options;
    // Never reuse an ID, even if the grant fails.
    const id = BigInt(++this.#grants);
    const ttl = ttlMin + random.below(ttlSpread);
    const sentMs = scheduler.nowMs;
    const granted = (): void => {
      const lease = {
        id,
        ttlMs: ttl * 1_000,
        grantedMs: sentMs,
        sentMs,
        isRevoked: false,
        isAbandoned: false,
        keys: [],
      };
      this.#leases.push(lease);
      for (const name of ['a', 'b']) this.#attach(lease, `l${id}${name}`);
    };
    this.#member()?.leases.grant(LeaseGrantRequest.create({ id, ttl }), replyOf(granted));
  }

  #attach(lease: Held, key: string): void {
    const put = PutRequest.create({ key: Buffer.from(key), value: Buffer.from(key), lease: lease.id });
    const failed = (error: unknown): void => {
      if (error instanceof KvError && error.code === 'leaseNotFound')
        this.#gone(lease, 'a put failed with leaseNotFound');
    };
    this.#member()?.kv.put(
      put,
      replyOf(() => lease.keys.push(key), failed),
    );
  }

  #revoke(lease: Held): void {
    lease.isRevoked = true;
    this.#member()?.leases.revoke(
      LeaseRevokeRequest.create({ id: lease.id }),
      replyOf(() => {}),
    );
  }

  /** Renews a lease on a new stream. */
  #renew(lease: Held): void {
    const sentMs = this.#options.scheduler.nowMs;
    lease.sentMs = sentMs;
    let take: (request: LeaseKeepAliveRequest) => void = () => {};
    const requests: ClientStream<LeaseKeepAliveRequest> = {
      onMessage: (fn) => (take = fn),
      onEnd: () => {},
      pause: () => {},
      resume: () => {},
    };
    const stream = {
      send: ({ ttl }: LeaseKeepAliveResponse) => {
        if (ttl > 0) this.#renewed(lease, sentMs);
        else this.#gone(lease, 'a renewal returned a TTL of 0');
        return true;
      },
      fail: () => {},
      onDrain: () => {},
    } as unknown as ServerStream<LeaseKeepAliveResponse>;
    this.#member()?.leases.keepAlive(requests, { cancelled: false } as ServerCall, stream);
    take({ id: lease.id });
  }

  #renewed(lease: Held, sentMs: number): void {
    const { truth } = this.#options;
    lease.grantedMs = Math.max(lease.grantedMs, sentMs);
    const ends = lease.keys.map((key) => truth.appliedMs(truth.deletedAt(key) ?? 0) ?? Number.POSITIVE_INFINITY);
    const earliestMs = lease.isRevoked ? sentMs : sentMs + lease.ttlMs;
    if (Math.min(...ends) < earliestMs) this.#fail(lease, `was renewed at ${sentMs} although its keys are gone`);
  }

  #gone(lease: Held, how: string): void {
    lease.isAbandoned = true;
    if (lease.isRevoked || this.#options.scheduler.nowMs >= lease.grantedMs + lease.ttlMs) return;
    this.#fail(lease, `expired ${lease.grantedMs + lease.ttlMs - this.#options.scheduler.nowMs} ms too early: ${how}`);
  }

  /** Detects the end of a lease from the deletion of its keys. */
  #recorded(changes: readonly Change[]): void {
    for (const { type, key, modRevision } of changes) {
      if (type !== 'delete' || !key.startsWith('l')) continue;
      const lease = this.#leases.find(({ id }) => key === `l${id}a` || key === `l${id}b`);
      if (lease !== undefined) this.#gone(lease, `${key} was deleted at revision ${modRevision}`);
    }
  }

  #fail({ id, grantedMs, ttlMs }: Held, text: string): void {
    this.#options.scheduler.fail(new Error(`lease ${id} (granted at ${grantedMs} for ${ttlMs} ms) ${text}`));
  }
}

function replyOf(ok: () => void, fail: (error: unknown) => void = () => {}): Reply<never> {
  return { ok, encoded: ok, pieces: ok, fail };
}
