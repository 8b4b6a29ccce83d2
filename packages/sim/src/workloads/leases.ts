/**
 * Grants leases, attaches keys, renews them through any member, and revokes or abandons some. A
 * lease must live for its TTL after the last successful renewal was sent, and for as long as a
 * query reported. It must expire on time under any stable leader, and take exactly its current keys
 * with it. Long leases must keep their remaining TTL across restarts.
 */
import type { LeaseId } from '@quorate/base';
import { minimumTtl } from '@quorate/lease';
import type { Change } from '@quorate/mvcc';
import { type PutRequest, services } from '@quorate/proto';
import { requestTimeoutMs } from '@quorate/server';
import { chance, pick, shuffled } from '../cluster/random.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { leaderFaults } from '../faults/compound-faults.ts';
import { BaseWorkload, launch } from './base-workload.ts';
import type { WorkloadContext, WorkloadType } from './workload.ts';

const { kv, lease: leaseService } = services;
const { leaseGrant, leaseRevoke, leaseKeepAlive, leaseTimeToLive } = leaseService.methods;

/** How late a lease may expire under a stable leader, as documented. */
const latenessMs = 2_000;
/** Age at which a long lease is checkpointed, and by which the checkpoint is surely committed. */
const checkpoint = { dueMs: 10_000, doneMs: 14_000 };
/** The checkpoints of an inherited lease cover half of its age, less the delay of a scan. */
const inheritedAgeMs = checkpoint.doneMs / 2 - 2_000;

export const leaseWorkload: WorkloadType = {
  name: 'leases',
  faults: leaderFaults,
  // Every election extends all leases, and some must still expire during the faults.
  faultsMsMin: 9_000,
  settings: (random) => ({ checkpointsInheritedLeases: chance(random, 50) }),
  start: (context) => new ShortLeases(context),
};

export const longLeaseWorkload: WorkloadType = {
  name: 'long-leases',
  needsFixedMembers: true,
  start: (context) => launch(LongLeases, context),
};

/** How a key gets its lease, and what happens to it afterward. */
const attachments = ['created', 'created', 'existing', 'updated', 'detached'] as const;

/** A lease as its holder knows it. Every response is checked against that knowledge. */
class Lease {
  readonly id: LeaseId;
  readonly ttlMs: number;
  /** Attached keys whose puts were acknowledged. */
  readonly keys: string[] = [];
  /** When the last request that may have extended the lease ended. Infinity while one is open. */
  settledMs = 0;
  readonly #context: WorkloadContext;
  /** Send time of the grant or of the last successful renewal. */
  #renewedMs = 0;
  /** The query that promised the latest expiry. */
  #reported = { sentMs: 0, remainingMs: 0 };
  #openCount = 0;
  #isRevoking = false;
  /** When the lease was first known to be gone. */
  #goneMs = Number.POSITIVE_INFINITY;

  constructor(context: WorkloadContext, id: LeaseId, ttl: number) {
    this.#context = context;
    this.id = id;
    this.ttlMs = ttl * 1_000;
  }

  get isGone(): boolean {
    return this.#goneMs < Number.POSITIVE_INFINITY;
  }

  async grant(host: SimMember): Promise<boolean> {
    const { cluster, scheduler, tally } = this.#context;
    this.#renewedMs = scheduler.nowMs;
    const { error } = await this.#extending(
      cluster.requests.send(host, leaseGrant, { id: this.id, ttl: this.ttlMs / 1_000 }),
    );
    if (error === undefined) tally('leases granted');
    return error === undefined;
  }

  /** Attaches a key. One that is `detached` again must outlive the lease. */
  async attach(host: SimMember, name: string, how: (typeof attachments)[number]): Promise<void> {
    const { cluster, scheduler } = this.#context;
    const key = `lease/${this.id}/${name}`;
    const value = Buffer.from(key);
    const put = async (request: Partial<PutRequest>, lease: LeaseId): Promise<boolean> => {
      const { response, error } = await cluster.requests.send(host, kv.methods.put, { ...request, key: value });
      if (error === 'leaseNotFound') this.ended('a put did not find it');
      if (error !== undefined) return false;
      const record = cluster.truth.recordAt(key, response.header!.revision);
      if (record?.lease !== lease || !record.value.equals(value)) this.fail(`has the wrong record for ${key}`);
      return true;
    };
    if (how === 'existing' && !(await put({ value }, 0n))) return;
    const sentMs = scheduler.nowMs;
    if (!(await put({ lease: this.id, ...(how === 'existing' ? { ignoreValue: true } : { value }) }, this.id))) return;
    this.#expectAliveAt(sentMs, 'accepted a key');
    if (how === 'detached') await put({ value }, 0n);
    else this.keys.push(key);
    if (how === 'updated') await put({ value, ignoreLease: true }, this.id);
  }

  async renew(host: SimMember): Promise<boolean> {
    const { cluster, scheduler } = this.#context;
    const sentMs = scheduler.nowMs;
    const { response } = await this.#extending(cluster.requests.send(host, leaseKeepAlive, { id: this.id }));
    if (response === undefined) return false;
    if (response.ttl <= 0) {
      this.ended('a renewal did not find it');
      return false;
    }
    this.#renewedMs = Math.max(this.#renewedMs, sentMs);
    this.#expectAliveAt(sentMs, 'was renewed');
    if (this.isGone) this.#expectDueAt(this.#goneMs, 'a renewal succeeded later');
    return true;
  }

  async revoke(host: SimMember): Promise<void> {
    this.#isRevoking = true;
    const { error } = await this.#context.cluster.requests.send(host, leaseRevoke, { id: this.id });
    if (error === undefined) this.ended('it was revoked');
  }

  /** Returns the remaining TTL that the cluster reports, or undefined if it reports none. */
  async remainingMs(host: SimMember): Promise<number | undefined> {
    const { cluster, scheduler } = this.#context;
    const [sentMs, renewedMs, keys] = [scheduler.nowMs, this.#renewedMs, [...this.keys]];
    const { response } = await cluster.requests.send(host, leaseTimeToLive, { id: this.id, keys: true });
    if (response === undefined) return undefined;
    if (response.grantedTTL === 0) {
      this.ended('a query did not find it');
      return undefined;
    }
    this.#expectAliveAt(sentMs, 'was reported');
    const missing = keys.find((key) => !response.keys.some((listed) => listed.toString() === key));
    if (missing !== undefined) this.fail(`does not list its key ${missing}`);
    // The response is rounded down to seconds.
    const leastMs = this.ttlMs - (scheduler.nowMs - renewedMs) * (1 + cluster.clockDrift) - 1_000;
    if (leastMs > 0 && response.ttl * 1_000 < leastMs) this.fail(`has only ${response.ttl} s left`);
    const remainingMs = response.ttl * 1_000;
    if (sentMs + remainingMs > this.#reported.sentMs + this.#reported.remainingMs)
      this.#reported = { sentMs, remainingMs };
    return remainingMs;
  }

  ended(how: string): void {
    const { nowMs } = this.#context.scheduler;
    this.#goneMs = Math.min(this.#goneMs, nowMs);
    this.#expectDueAt(nowMs, how);
  }

  fail(text: string): void {
    const renewed = (this.#renewedMs / 1_000).toFixed(3);
    this.#context.scheduler.report(`lease ${this.id} (TTL ${this.ttlMs / 1_000} s, renewed at ${renewed} s) ${text}`);
  }

  #expectDueAt(atMs: number, how: string): void {
    const rate = 1 + this.#context.cluster.clockDrift;
    const { sentMs, remainingMs } = this.#reported;
    const earlyMs = Math.max(this.#renewedMs + this.ttlMs / rate, sentMs + remainingMs / rate) - atMs;
    if (earlyMs > 0 && !this.#isRevoking) this.fail(`expired ${Math.ceil(earlyMs)} ms early: ${how}`);
  }

  #expectAliveAt(atMs: number, what: string): void {
    if (this.#goneMs < atMs) this.fail(`${what} after it had ended`);
  }

  async #extending<T>(request: Promise<T>): Promise<T> {
    this.#openCount++;
    this.settledMs = Number.POSITIVE_INFINITY;
    const result = await request;
    if (--this.#openCount === 0) this.settledMs = this.#context.scheduler.nowMs;
    return result;
  }
}

class ShortLeases extends BaseWorkload {
  readonly #leases = new Map<string, Lease>();
  readonly #endedAmidFaults = this.sometimes('leases: a lease with keys ends during the faults', 20);
  readonly #renewedLate = this.sometimes('leases: a renewal comes after the expiry', 5);
  /** The current leader's term, and when it was first seen in the healthy quorum. */
  #leadership = { term: 0, sinceMs: 0 };

  constructor(context: WorkloadContext) {
    super(context);
    context.cluster.truth.onRecorded((changes) => this.#recorded(changes));
    for (let i = 1 + context.random.below(3); i >= 0; i--) context.cluster.spawn(this.#hold());
  }

  waitingFor(): string | undefined {
    const { cluster, scheduler } = this.context;
    const leader = cluster.leader();
    if (leader?.serving === undefined) return 'a leader';
    if (leader.term !== this.#leadership.term) this.#leadership = { term: leader.term, sinceMs: scheduler.nowMs };
    const { leases } = leader.serving.state;
    // A grant can still be in flight. It may wait for a member outside the quorum until faults end.
    const isOpen = ({ settledMs }: Lease): boolean => this.isStopped && settledMs === Number.POSITIVE_INFINITY;
    const left = [...this.#leases.values()].filter((lease) => leases.has(lease.id) || isOpen(lease));
    for (const lease of left) {
      const fromMs = Math.max(lease.settledMs, this.#leadership.sinceMs + cluster.config.electionMs);
      if (scheduler.nowMs > fromMs + lease.ttlMs / (1 - cluster.clockDrift) + latenessMs)
        lease.fail('did not expire on time');
    }
    return left.length === 0 ? undefined : `lease ${left[0]!.id} to expire`;
  }

  /** Lets each voter lead until a lease that an earlier leader granted has expired. */
  async probe(): Promise<void> {
    const { cluster, random } = this.context;
    const voters = cluster.members.filter(({ running }) => running?.isLearner === false);
    if (voters.length < 2 || chance(random, 25)) return;
    if (voters.length > 2) for (const step of ['check', 'revocation'] as const) await this.#interruptExpiry(step);
    for (const voter of shuffled(random, voters)) {
      const leader = await cluster.converge();
      await this.#newLease().grant(leader);
      // A leader that returns must discard the deadlines of its earlier term.
      if (leader === voter) await this.#moveLeader(voters.find((other) => other !== voter)!);
      await this.#moveLeader(voter);
      await cluster.waitFor(() => this.waitingFor());
    }
  }

  check(): string[] {
    const { truth } = this.context.cluster;
    return [...this.#leases.values()].flatMap(({ id, keys }) => {
      const ends = keys.map((key) => truth.deletedAt(key));
      if (ends.includes(undefined)) return [`lease ${id} is gone, but its keys still exist`];
      return new Set(ends).size > 1 ? [`keys of lease ${id} were deleted at revisions ${ends.join(', ')}`] : [];
    });
  }

  /** Isolates the leader at one step of an expiry, and renews the lease through its successor. */
  async #interruptExpiry(step: 'check' | 'revocation'): Promise<void> {
    const { cluster, scheduler, trace } = this.context;
    const [leader, lease] = [await cluster.converge(), this.#newLease()];
    if (!(await lease.grant(leader))) return;
    await Promise.all([lease.attach(leader, 'a', 'created'), scheduler.sleep(lease.ttlMs - 200)]);
    if (step === 'revocation') {
      const appended = new Promise((resolve) => cluster.network.onSent(({ entries }) => entries[0] && resolve(true)));
      await cluster.within(latenessMs, appended);
    }
    trace.addFault(`${leader.name} is isolated at the ${step} of expired lease ${lease.id}`);
    cluster.network.partition([leader], cluster.members);
    await cluster.waitFor(() => ((cluster.leader() ?? leader) === leader ? 'another leader' : undefined));
    await lease.renew(cluster.leader() ?? leader);
    if (step === 'check') await scheduler.sleep(requestTimeoutMs(cluster.config));
    cluster.network.clearLinks();
  }

  async #moveLeader({ id, name }: SimMember): Promise<void> {
    const { cluster, trace } = this.context;
    const leader = await cluster.converge();
    trace.addFault(`leadership is transferred to ${name} while a lease is running`);
    await cluster.requests.moveLeader(leader, id!);
  }

  #newLease(): Lease {
    const { cluster, random } = this.context;
    const ttl = minimumTtl(cluster.config.electionMs) + pick(random, [0, 0, 1]);
    const lease = new Lease(this.context, BigInt(this.#leases.size + 1), ttl);
    this.#leases.set(`${lease.id}`, lease);
    return lease;
  }

  /** Holds one lease after another. */
  async #hold(): Promise<void> {
    const { cluster, scheduler, random } = this.context;
    const host = (): SimMember => this.randomMember();
    while (!this.isHealed) {
      await scheduler.sleep(random.below(500));
      if (this.isHealed) return;
      const lease = this.#newLease();
      if ((await cluster.within(1_000, lease.grant(host()))) !== true) continue;
      for (const name of ['a', 'b', 'c'].slice(random.below(3)))
        cluster.spawn(lease.attach(host(), name, pick(random, attachments)));
      // Some renewals come at the last moment, or too late.
      const pauseMs = pick(random, [0.3, 0.6, 1.5]) * lease.ttlMs;
      for (let left = pick(random, [0, 0, 2, 7]); left > 0 && !lease.isGone && !this.isHealed; left--) {
        await scheduler.sleep(random.below(pauseMs));
        cluster.spawn(chance(random, 20) ? lease.remainingMs(host()) : this.#renew(lease, host()));
      }
      if (chance(random, 30)) cluster.spawn(lease.revoke(host()).then(() => lease.renew(host())));
      else cluster.spawn(this.#observe(lease));
      await scheduler.sleep(random.below(1_000));
    }
  }

  async #renew(lease: Lease, host: SimMember): Promise<void> {
    this.#renewedLate(!(await lease.renew(host)) && lease.isGone);
  }

  /** Queries an abandoned lease until it is gone. */
  async #observe(lease: Lease): Promise<void> {
    const { cluster, scheduler, random } = this.context;
    while (!lease.isGone && !this.isStopped) {
      await cluster.within(500, lease.remainingMs(cluster.leader() ?? pick(random, cluster.members)));
      await scheduler.sleep(random.below(1_000));
    }
  }

  /** Detects the end of a lease from the deletion of its keys. */
  #recorded(changes: readonly Change[]): void {
    const { truth } = this.context.cluster;
    for (const { type, key, modRevision } of changes) {
      if (type !== 'delete' || !key.startsWith('lease/')) continue;
      const lease = this.#leases.get(key.split('/')[1]!);
      if (truth.recordAt(key, modRevision - 1)?.lease === 0n) lease?.fail(`deleted ${key}, which was detached from it`);
      this.#endedAmidFaults(!this.isHealed);
      lease?.ended(`${key} was deleted at revision ${modRevision}`);
    }
  }
}

/** Lets two leases age until they are checkpointed, renews one, and then replaces the leader. */
class LongLeases extends BaseWorkload {
  readonly #leases: Lease[] = [];
  #isAged = false;

  waitingFor(): string | undefined {
    return this.#isAged ? undefined : 'the TTL of long leases to count down';
  }

  async check(): Promise<string[]> {
    const { cluster, random, trace } = this.context;
    const [idle, renewed] = this.#leases as [Lease, Lease];
    await this.#until('a renewal', async () => ((await renewed.renew(this.randomMember())) ? true : undefined));
    const victims = chance(random, 50) ? cluster.members : [cluster.leader() ?? this.randomMember()];
    trace.addFault(`${victims.map(({ name }) => name).join(', ')} lose power after a long lease was renewed`);
    for (const member of victims) member.crash('power');
    await this.#remainingMs(renewed);
    const remainingMs = await this.#remainingMs(idle);
    const recordedAgeMs = cluster.config.checkpointsInheritedLeases ? inheritedAgeMs : checkpoint.dueMs;
    // A checkpoint is rounded up to seconds, and a new leader adds an election timeout.
    const mostMs = idle.ttlMs - recordedAgeMs + 1_000 + cluster.config.electionMs;
    return remainingMs <= mostMs ? [] : [`a leader change extended long lease ${idle.id} to ${remainingMs} ms`];
  }

  async run(): Promise<void> {
    const { cluster, scheduler, random } = this.context;
    for (let id = 1_000_000n; this.#leases.length < 2; id++) {
      const lease = new Lease(this.context, id, 400 + random.below(10_000));
      if ((await cluster.within(1_000, lease.grant(this.randomMember()))) === true) this.#leases.push(lease);
      else await scheduler.sleep(200);
    }
    while (!this.isHealed) await scheduler.sleep(200);
    // Under a stable leader, the checkpoint follows within a few seconds.
    await scheduler.sleep(checkpoint.doneMs - checkpoint.dueMs);
    for (const lease of this.#leases) {
      while ((await this.#remainingMs(lease)) > lease.ttlMs - checkpoint.doneMs) await scheduler.sleep(1_000);
    }
    this.#isAged = true;
  }

  #remainingMs(lease: Lease): Promise<number> {
    return this.#until('a lease query', () => lease.remainingMs(this.randomMember()));
  }

  #until<T>(what: string, attempt: () => Promise<T | undefined>): Promise<T> {
    return this.context.cluster.retry(what, async () => {
      const response = await attempt();
      return response === undefined ? { error: 'other' } : { response };
    });
  }
}
