/**
 * Reads on every member often enough to keep its read lease, while keys change in every way that a
 * log entry can change them. A read must reflect every revision that any member had applied before
 * it started. The moment after the first member applies a change is the most likely to expose a
 * stale read, so all members then read the changed key, and so do the direct readers of their applications.
 */
import { compare, op } from '@quorate/client';
import { InternalRaftRequest, type KeyValue, MemberAttributesSet, services, type TxnRequest } from '@quorate/proto';
import type { Member } from '@quorate/server';
import { chance, logUniform, pick } from '../cluster/random.ts';
import { rootMetadata } from '../cluster/requests.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { MarkReached } from '../cluster/sometimes.ts';
import { clockDriftMax } from '../faults/process-faults.ts';
import { holderFaults, localReadsToggle } from '../faults/read-lease-faults.ts';
import { ApplicationThread, extendLog, valuesOnly } from './application-thread.ts';
import { BaseWorkload } from './base-workload.ts';
import type { WorkloadContext, WorkloadType } from './workload.ts';

const prefix = 'local/';
/** No write conflicts with a read of this key, so it shows whether a member trusts its lease. */
const unwrittenKey = 'local-unwritten';
const endOfAll = Buffer.from('local0');
const { range, put, deleteRange, txn } = services.kv.methods;
const { leaseGrant, leaseRevoke } = services.lease.methods;
/** Time after which a writer moves on. */
const writeTimeoutMs = 300;
/** A member has one key table, although `--local-reads` adds readers to those of `sole-voter`. */
const applications = new WeakMap<SimMember, { readonly member: Member; readonly thread: ApplicationThread }>();

export const localReadWorkload: WorkloadType = {
  name: 'local-reads',
  // A backward jump of the wall clock could hide a suspension, which read leases assume it does
  // not.
  excludes: ['clock-jump'],
  faults: [...holderFaults, localReadsToggle],
  settings: () => ({ localReads: true }),
  start: (context) => new LocalReaders(context),
};

export class LocalReaders extends BaseWorkload {
  readonly #keys: readonly string[];
  /** Includes removed members, which serve reads until they exit. */
  readonly #hosts = new Set<SimMember>();
  readonly #hitWhileStalled: MarkReached = this.sometimes(
    'local reads: a direct read succeeds while its member is paused',
    5,
  );
  #writeCount = 0;

  constructor(context: WorkloadContext) {
    super(context);
    const { cluster, scheduler, random } = context;
    this.#keys = Array.from({ length: logUniform(random, 1, 6) }, (_, i) => `${prefix}${i}`);
    if (chance(random, 70)) cluster.clockDrift = clockDriftMax;
    // A leader without the setting must honor the leases of the others.
    if (chance(random, 30)) Object.assign(pick(random, cluster.members).config, { localReads: false });
    cluster.truth.onRecorded((changes) => {
      const key = changes.find((change) => change.key.startsWith(prefix))?.key;
      if (key === undefined) return;
      for (const host of this.#hosts) this.#getAll(host);
      scheduler.after(0, () => this.#readEverywhere(key));
    });
    const { onCrashPoint } = cluster;
    cluster.onCrashPoint = (host, name) => {
      onCrashPoint?.(host, name);
      if (chance(random, 5)) this.#getAll(host);
    };
    if (chance(random, 30)) scheduler.after(random.below(context.faultsMs), () => this.#clearAttribute());
    cluster.spawn(this.#repeat(logUniform(random, 40, 150), () => this.#requestAll()));
    cluster.spawn(this.#repeat(logUniform(random, 60, 250), () => this.#readEverywhere(pick(random, this.#keys))));
    cluster.spawn(this.#repeat(logUniform(random, 100, 300), () => this.#disturbHolder()));
    const write = () => cluster.within(writeTimeoutMs, this.#write());
    for (let i = 0; i < 2; i++) cluster.spawn(this.#repeat(logUniform(random, 50, 500), write));
  }

  /** Without faults there is little left to find, and other workloads may take a long time. */
  override healed(): void {
    this.context.scheduler.after(1_000, () => this.stop());
  }

  /** Requires that a sole voter and every member with the setting read locally, and serve direct reads again. */
  async probe(): Promise<void> {
    const { cluster } = this.context;
    let waiting = cluster.members.filter(({ running }, _, all) => all.length === 1 || running?.config.localReads);
    await cluster.waitFor(() => {
      waiting = waiting.filter((host) => !this.readsLocally(host) || !this.#get(host, [unwrittenKey], true));
      if (waiting.length > 0) extendLog(cluster);
      return waiting[0] && `a local read on ${waiting[0].name}, and a direct read`;
    });
  }

  /** Starts a checked read, and returns whether it was served immediately. */
  readsLocally(host: SimMember): boolean {
    return this.#read(host, this.#keys[0]!);
  }

  async #repeat(meanPauseMs: number, action: () => unknown): Promise<void> {
    const { scheduler, random } = this.context;
    while (!this.isStopped) {
      await action();
      await scheduler.sleep(random.below(2 * meanPauseMs));
    }
  }

  /**
   * Planned faults often strike while no lease is valid, so these wait until most members hold one.
   */
  async #disturbHolder(): Promise<void> {
    const { cluster, scheduler, injector, random } = this.context;
    const holders = cluster.members.filter((host) => this.#read(host, unwrittenKey));
    if (holders.length <= cluster.members.length / 2 || !injector.isInjecting) return;
    // A fast leader and slow holders are the worst case for a lease.
    for (const host of holders) host.clock.setRate(1 + (host === cluster.leader() ? 1 : -1) * cluster.clockDrift);
    const aim = chance(random, 50) ? 'follower' : undefined;
    injector.inject({ type: pick(random, holderFaults), seed: random.below(2 ** 32), aim }, holders);
    // The next fault waits for this lease to expire, because two at a time would cost the quorum.
    for (const delayMs of [logUniform(random, 20, 150), random.below(200), 400 + random.below(300)]) {
      await scheduler.sleep(delayMs);
      if (!this.isStopped) cluster.spawn(this.#write());
    }
  }

  /** A proposal of an earlier process without the setting can do this, if it arrives late. The member must correct it. */
  #clearAttribute(): void {
    const host = this.randomMember();
    const member = host.serving;
    const record = member?.state.members.records().find(({ id }) => id === host.id);
    if (record?.localReads !== true) return;
    this.context.trace.addFault(`${host.name} loses its localReads attribute`);
    const memberAttributesSet = MemberAttributesSet.create({ ...record, memberId: record.id, localReads: false });
    member!.parts.features.propose(InternalRaftRequest.create({ memberAttributesSet })).catch(() => {});
  }

  #requestAll(): void {
    for (const host of this.context.cluster.members) this.#hosts.add(host);
    for (const host of this.#hosts) this.#getAll(host, true);
  }

  #getAll(host: SimMember, requests = false): void {
    if (this.isStopped) return;
    for (const key of [...this.#keys, unwrittenKey]) this.#get(host, [key], requests);
    this.#get(host, this.#keys, false);
  }

  /** Tries a direct read, and checks its result. Only a get that `requests` its key calls the member. */
  #get(host: SimMember, names: readonly string[], requests: boolean): boolean {
    const { cluster, random, tally } = this.context;
    const member = host.running;
    if (requests && member !== undefined && member !== applications.get(host)?.member) {
      applications.set(host, { member, thread: new ApplicationThread(cluster, random, host, member) });
      host.clock.onResume = () => this.#getAll(host);
    }
    const floor = cluster.truth.lastRevision;
    const found = applications.get(host)?.thread.get(names, requests);
    if (found === undefined) return false;
    cluster.spawn(found.then((kvs) => this.#check(host, floor, names, kvs)));
    this.#checkLocalReader(host);
    this.#hitWhileStalled(host.process!.isPaused);
    tally('direct reads');
    return true;
  }

  #readEverywhere(key: string): void {
    for (const host of this.#hosts)
      if (host.running !== undefined && !this.#read(host, key)) this.#read(host, unwrittenKey);
  }

  /** Starts a read and checks its result. Returns whether it was served immediately. */
  #read(host: SimMember, name: string): boolean {
    const { cluster, random, tally } = this.context;
    const floor = cluster.truth.lastRevision;
    let isLocal = false;
    let cancel: () => void;
    const check = (names: readonly string[], found: readonly (KeyValue | undefined)[]): void => {
      isLocal = true;
      this.#check(host, floor, names, found);
    };
    if (chance(random, 15)) {
      const names = [pick(random, this.#keys), name];
      const success = names.map((one) => op.get(one));
      cancel = cluster.requests.stream(host, txn, { success }, valuesOnly, ({ response }) => {
        if (response !== undefined)
          check(
            names,
            response.responses.map(({ responseRange }) => responseRange!.kvs[0]),
          );
        return false;
      });
    } else {
      const metadata = chance(random, 20) ? rootMetadata : valuesOnly;
      cancel = cluster.requests.stream(host, range, { key: Buffer.from(name) }, metadata, ({ response }) => {
        if (response === undefined) return false;
        check([name], [response.kvs[0]]);
        const { revision } = response.header!;
        if (metadata === rootMetadata && revision < floor) this.#fail(host, `revision ${revision}`, floor);
        return false;
      });
    }
    if (isLocal) this.#checkLocalReader(host);
    // This read only probes the lease, and a slow member could not keep up with it too.
    else if (name === unwrittenKey) cancel();
    tally(isLocal ? 'local reads' : 'fallback reads');
    return isLocal;
  }

  /** Requires a local reader to have the leader's applied entries in its log, its users and roles, and the attribute. */
  #checkLocalReader(host: SimMember): void {
    const { cluster, scheduler } = this.context;
    const [reader, leader] = [host, cluster.leader()].map((one) =>
      one?.volume.defect || !one?.running?.isServing ? undefined : one.running,
    );
    if (reader === undefined || reader.identity.clusterId !== leader?.identity.clusterId) return;
    if (reader.raftStatus.lastIndex < leader.appliedIndex)
      scheduler.report(`${host.name} read locally without the committed entry ${leader.appliedIndex}`);
    if (reader.state.auth.revision < leader.state.auth.revision)
      scheduler.report(`${host.name} read locally with outdated permissions`);
    const { members } = reader.state;
    if (!members.hasLocalReads(host.id!) && members.list().some(({ id, isLearner }) => !isLearner && id !== host.id))
      scheduler.report(`${host.name} read locally without the attribute that makes leaders wait for it`);
  }

  /** Requires that the keys had the state `found` at one revision during the read. */
  #check(host: SimMember, floor: number, names: readonly string[], found: readonly (KeyValue | undefined)[]): void {
    const { truth } = this.context.cluster;
    for (const [i, kv] of found.entries()) {
      if (kv !== undefined && truth.recordAt(names[i]!, kv.modRevision)?.value.equals(kv.value) === false)
        this.#fail(host, `a corrupt value of ${names[i]}`, floor);
    }
    for (const revision of truth.revisions(floor, truth.lastRevision)) {
      if (names.every((name, i) => truth.recordAt(name, revision)?.modRevision === found[i]?.modRevision)) return;
    }
    this.#fail(
      host,
      names.map((name, i) => `${name} of revision ${found[i]?.modRevision ?? 'none'}`).join(' and '),
      floor,
    );
  }

  #fail({ name }: SimMember, what: string, floor: number): void {
    this.context.scheduler.fail(new Error(`stale read: ${name} returned ${what} after revision ${floor} was applied`));
  }

  async #write(): Promise<unknown> {
    const { cluster, scheduler, random } = this.context;
    const { requests } = cluster;
    const host = (chance(random, 50) ? cluster.leader() : undefined) ?? pick(random, cluster.members);
    const key = Buffer.from(pick(random, this.#keys));
    const value = Buffer.from(`local ${++this.#writeCount}`);
    switch (pick(random, ['put', 'put', 'put', 'delete', 'range', 'txn', 'lease', 'lease', 'role'] as const)) {
      case 'put':
        return requests.send(host, put, { key, value });
      case 'delete':
        return requests.send(host, deleteRange, { key });
      case 'range':
        return requests.send(host, deleteRange, { key: Buffer.from(prefix), rangeEnd: endOfAll });
      case 'txn':
        return requests.send(host, txn, this.#transaction(key, value));
      case 'role':
        await requests.send(host, services.auth.methods.roleAdd, { name: `local${this.#writeCount}` });
        return this.isStopped || this.#readEverywhere(this.#keys[0]!);
      case 'lease': {
        const { response } = await requests.send(host, leaseGrant, { ttl: 1 });
        if (response === undefined) return undefined;
        // A lease with several keys is revoked in several steps.
        const keys = Array.from({ length: 1 + random.below(8) }, (_, i) =>
          i === 0 ? key : Buffer.from(`${key}/${i}`),
        );
        await requests.send(host, txn, { success: keys.map((one) => op.put(one, value, { lease: response.id })) });
        await scheduler.sleep(random.below(50));
        // The other leases expire.
        return chance(random, 70) && requests.send(host, leaseRevoke, { id: response.id });
      }
    }
  }

  /** Changes `key` in either branch, possibly of a nested transaction. */
  #transaction(key: Buffer, value: Buffer): Partial<TxnRequest> {
    const { random } = this.context;
    const change = pick(random, [op.put(key, value), op.delete(key, { end: endOfAll })]);
    const ops = [chance(random, 30) ? op.txn(this.#transaction(key, value)) : change];
    const isFalse = [compare.version(key, '=', -1)];
    return chance(random, 50) ? { success: ops } : { compare: isFalse, failure: ops };
  }
}
