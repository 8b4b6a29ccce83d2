/**
 * Writes keys on leases with a deadline, while one host's wall clock keeps changing. No key may be
 * deleted before its TTL has passed. A leader change must not extend a TTL, and a key whose TTL passed
 * while all members were down must be gone from each of them when its startup completes.
 */
import { noLease } from '@quorate/base';
import { minimumTtl } from '@quorate/lease';
import type { Change } from '@quorate/mvcc';
import { services } from '@quorate/proto';
import { epochMs } from '../cluster/host-clock.ts';
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { Result } from '../cluster/requests.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { leaderFaults } from '../faults/compound-faults.ts';
import { BaseWorkload, launch } from './base-workload.ts';
import type { WorkloadType } from './workload.ts';

const { put } = services.kv.methods;
const { leaseGrant } = services.lease.methods;

const yearMs = 365 * 86_400_000;
/** Wall clocks count whole milliseconds. */
const roundingMs = 2;
/** How late a lease may expire under a stable leader, as documented. */
const latenessMs = 2_000;
/** The TTL in the drills, which is long enough to tell a restarted countdown from lateness. */
const drillTtl = 6;
const longTtl = 900;

export const ttlKeyWorkload: WorkloadType = {
  name: 'ttl-keys',
  isOnlyMain: true,
  needsFixedMembers: true,
  // These would make a second clock wrong.
  excludes: ['clock-jump', 'clock-drift'],
  sizes: [1, 2, 2, 3, 3, 3, 5],
  faults: leaderFaults,
  faultsMsMin: 6_000,
  start: (context) => launch(TtlKeys, context),
};

interface Written {
  readonly key: string;
  readonly id: bigint;
}

class TtlKeys extends BaseWorkload {
  /** The time before which each key must not be deleted. */
  readonly #dueMs = new Map<string, number>();
  /** The short leases. Nothing may expire during the final checks, which compare the members. */
  readonly #expiring: bigint[] = [];
  readonly #skewed: SimMember = this.randomMember();
  readonly #expiredAmidFaults = this.sometimes('ttl keys: a key expires while a clock is wrong', 20);
  #writeCount = 0;
  #openCount = 0;

  async run(): Promise<void> {
    const { cluster, scheduler, random } = this.context;
    cluster.truth.onRecorded((changes) => this.#recorded(changes));
    // Read leases assume that no clock steps back.
    if (!cluster.config.localReads) cluster.spawn(this.#skewClock());
    while (!this.isHealed) {
      const ttl = chance(random, 25) ? longTtl : minimumTtl(cluster.config.electionMs) + random.below(3);
      this.#openCount++;
      cluster.spawn(this.#write(this.randomMember(), ttl).finally(() => this.#openCount--));
      await scheduler.sleep(random.below(600));
    }
  }

  waitingFor(): string | undefined {
    const { cluster } = this.context;
    if (this.isStopped && this.#openCount > 0) return 'writes with a TTL';
    const leases = cluster.leader()?.serving?.state.leases;
    if (leases === undefined) return 'a leader';
    // A grant whose response was lost is only in this list.
    return leases.list().some((id) => leases.hasDeadline(id) && leases.ttlOf(id) < longTtl) ||
      this.#expiring.some((id) => leases.has(id))
      ? 'keys with a TTL to expire'
      : undefined;
  }

  async drill(): Promise<void> {
    const { cluster, scheduler } = this.context;
    if (this.#haveClocksDrifted) return;
    const { clock } = this.#skewed;
    // Three clocks outvote a wrong one. Two, as during a startup, follow the slower one.
    if (cluster.members.length < 3 || clock.wallOffsetMs < 0) this.#setOffset(0);
    await scheduler.sleep(latenessMs);
    if (cluster.members.length > 1) await this.#changeLeader();
    await this.#stayDown();
  }

  /** The probe of `local-reads` changes the rate of every clock. */
  get #haveClocksDrifted(): boolean {
    return this.context.cluster.clockDrift > 0;
  }

  async #skewClock(): Promise<void> {
    const { cluster, scheduler, random } = this.context;
    while (!this.isHealed) {
      const offsets = [0, -epochMs, 10 * yearMs];
      // A single member cannot tell smaller errors from downtime.
      if (cluster.members.length > 1)
        for (const sign of [-1, -1, 1, 1]) offsets.push(sign * logUniform(random, 1_000, 30 * 86_400_000));
      this.#setOffset(pick(random, offsets));
      await scheduler.sleep(logUniform(random, 100, 4_000));
    }
  }

  #setOffset(offsetMs: number): void {
    const { cluster, trace } = this.context;
    if (cluster.config.localReads) return;
    this.#skewed.clock.wallOffsetMs = offsetMs;
    trace.addFault(`the wall clock of ${this.#skewed.name} is off by ${offsetMs} ms`);
  }

  async #changeLeader(): Promise<void> {
    const { cluster, scheduler, random, trace } = this.context;
    const { key } = await this.#mustWrite(drillTtl);
    const endMs = scheduler.nowMs + drillTtl * 1_000 + latenessMs;
    await scheduler.sleep((drillTtl - 2) * 1_000);
    const followers = cluster.members.filter((member) => member !== cluster.leader());
    const target = pick(random, followers);
    trace.addFault(`leadership is transferred to ${target.name} shortly before ${key} expires`);
    await cluster.retry('a transfer before an expiry', () =>
      cluster.requests.moveLeader(cluster.leader() ?? target, target.id!),
    );
    await scheduler.sleep(Math.max(endMs - scheduler.nowMs, latenessMs));
    if (cluster.truth.deletedAt(key) === undefined) throw new Error(`a leader change extended the TTL of ${key}`);
  }

  async #stayDown(): Promise<void> {
    const { cluster, injector, random, trace } = this.context;
    const { key, id } = await this.#mustWrite(drillTtl);
    await cluster.converge();
    trace.addFault(`every member is down until ${key} is overdue`);
    for (const member of cluster.members) {
      member.crash(pick(random, ['power', 'process'] as const));
      injector.impose(member, { isDown: true }, (drillTtl + 1) * 1_000 + random.below(1_000));
    }
    await Promise.all(
      cluster.members.map(async (member) => {
        await cluster.waitFor(() => (member.isPublished ? undefined : `${member.name} to start after the downtime`));
        if (member.serving?.state.leases.has(id) === true)
          throw new Error(`${member.name} serves ${key} after its TTL`);
      }),
    );
  }

  async #mustWrite(ttl: number): Promise<Written> {
    const { cluster } = this.context;
    await cluster.converge();
    return cluster.retry('a write with a TTL', () => this.#write(this.randomMember(), ttl));
  }

  async #write(host: SimMember, ttl: number): Promise<Result<Written>> {
    const { cluster, scheduler, tally } = this.context;
    const key = `ttl/${this.#writeCount++}`;
    this.#dueMs.set(key, scheduler.nowMs + ttl * 1_000 - roundingMs);
    const granted = await cluster.requests.send(host, leaseGrant, { id: noLease, ttl, countsDowntime: true });
    if (granted.error !== undefined) return granted;
    const { id } = granted.response;
    if (ttl < longTtl) this.#expiring.push(id);
    const written = await cluster.requests.send(host, put, { key: Buffer.from(key), lease: id });
    if (written.error !== undefined) return written;
    tally('keys with a TTL');
    return { response: { key, id } };
  }

  #recorded(changes: readonly Change[]): void {
    const { scheduler } = this.context;
    for (const { type, key } of changes) {
      if (type !== 'delete' || !this.#dueMs.has(key)) continue;
      this.#expiredAmidFaults(this.#skewed.clock.wallOffsetMs !== 0);
      const earlyMs = Math.ceil(this.#dueMs.get(key)! - scheduler.nowMs);
      if (earlyMs > 0 && !this.#haveClocksDrifted)
        scheduler.report(`${key} was deleted ${earlyMs} ms before its TTL had passed`);
    }
  }
}
