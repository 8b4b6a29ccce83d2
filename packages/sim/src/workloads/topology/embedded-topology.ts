/**
 * The topologies in which the applications embed the members. It places the code of the workloads
 * in their processes, and checks what every handle promises:
 *
 * - It opens, finds the last acknowledged write, serves calls after the faults, and closes.
 * - A directory has one owner at a time, and gets the next one promptly.
 * - It reports the IDs of its member, its cluster and the leader.
 */
import { SimulatedCrash, sleep } from '@quorate/base';
import { ClosedError } from '@quorate/client';
import { isNoSpace, isTransient } from '@quorate/client/internal';
import type { ClientPort } from '../../apps/client-port.ts';
import {
  describeMessageFaults,
  drawMessageFaults,
  jitter,
  type MessageFaults,
  noMessageFaults,
} from '../../apps/message-faults.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import { chance, pick, pickWeighted } from '../../cluster/random.ts';
import type { MarkReached } from '../../cluster/sometimes.ts';
import type { Workload, WorkloadContext } from '../workload.ts';
import type { AppHost, Site } from './app-host.ts';
import { calmDelays, calmOf } from './calm.ts';
import type { EmbeddedHandle, HostedApp } from './hosted-app.ts';
import { embeddedTopologies, type Role, type Topology } from './topology.ts';

const pollMs = 50;
/** How long the workloads wait for further processes once the first has opened. */
const placementWaitMs = 1_000;
/** Time within which a running process must take over. It covers a stalled socket. */
const takeoverMsMax = 5_000;

export class EmbeddedTopology<Host extends AppHost = AppHost> implements Topology, Site, Workload {
  readonly isRemote = false;
  readonly usesRequestIds: boolean;
  readonly context: WorkloadContext;
  /** The hosts that exist, oldest first. */
  readonly hosts: Host[] = [];
  ports: Map<string, ClientPort> = new Map();
  downtimeMs = 0;
  /** The highest revision that a write has returned. */
  highestRevision = 0;
  /** The revision above which the writes of hosts that are not stale must be. */
  revisionFloor = 0;
  /** The last key that each handle has written. */
  readonly lastWrites: WeakMap<EmbeddedHandle, string> = new WeakMap();
  readonly #name: string;
  readonly #placements = new Map<Role, HostedApp | undefined>();
  #acknowledged: string[] = [];
  /** The handles through which a read and a write have succeeded since the faults ended. */
  readonly #served = new WeakSet<EmbeddedHandle>();
  readonly #busy = new WeakSet<EmbeddedHandle>();
  /** When each directory last had an owner, or an excuse. */
  readonly #ownedMs = new WeakMap<AppHost, number>();
  readonly #closedDuringCall: MarkReached;
  #messageFaults: MessageFaults;
  #phase: 'faults' | 'healed' | 'stopped' | 'checked' = 'faults';
  #firstOpenedMs = Number.POSITIVE_INFINITY;
  #writeCount = 0;

  constructor(context: WorkloadContext, name: string, usesRequestIds = true) {
    const { cluster, random, trace } = context;
    this.context = context;
    this.usesRequestIds = usesRequestIds;
    this.#name = name;
    this.#closedDuringCall = cluster.sometimes.declare(`${name}: a handle is closed during a call`, 1);
    const drawn = chance(random, 50) ? drawMessageFaults(random) : pick(random, [jitter, noMessageFaults]);
    this.#messageFaults = calmOf(cluster) === undefined ? drawn : calmDelays;
    trace.addFault(`of the calls between processes, ${describeMessageFaults(this.#messageFaults)}`);
    embeddedTopologies.set(cluster, this);
    this.#poll();
  }

  get isHealthy(): boolean {
    return this.#phase !== 'faults';
  }

  get apps(): HostedApp[] {
    return this.hosts.flatMap(({ apps }) => apps);
  }

  /** Starts the applications of a new host. */
  add(host: Host): void {
    this.hosts.push(host);
    for (const app of host.apps) {
      appsOf(this.context.cluster).all.push(app);
      app.messageFaults = this.#messageFaults;
      app.start();
    }
  }

  /** Takes a host away for good. The code of the workloads moves to other hosts. */
  remove(host: Host): void {
    if (host.isRemoved) return;
    host.isRemoved = true;
    host.losePower();
    this.hosts.splice(this.hosts.indexOf(host), 1);
  }

  run(role: Role): void {
    this.#placements.set(role, undefined);
  }

  opened(handle: EmbeddedHandle): void {
    this.#firstOpenedMs = Math.min(this.#firstOpenedMs, this.context.scheduler.nowMs);
    this.#spawn(handle, this.#keepCalling(handle));
    for (const [role, app] of this.#placements) if (app === handle.app) this.#start(role, handle);
  }

  healed(): void {
    this.#enter('healed', jitter);
  }

  stop(): void {
    this.#enter('stopped', noMessageFaults);
  }

  waitingFor(): string | undefined {
    for (const { name, handle, isClosing } of this.apps) {
      if (handle === undefined) return `${name} to ${isClosing ? 'close' : 'open'}`;
      const isDone = this.#phase === 'healed' ? this.#served.has(handle) : !this.#busy.has(handle);
      if (!isDone) return `calls through ${handle.id} to succeed`;
    }
    return this.#unplaced()[0]?.name.concat(' to start');
  }

  async probe(): Promise<void> {
    this.#phase = 'checked';
    await this.context.cluster.waitFor(() => this.#wrongStatus());
  }

  async check(): Promise<string[]> {
    await this.context.cluster.waitFor(() => this.#wrongStatus());
    return this.#acknowledged.filter((key) => !this.#exists(key)).map((key) => `${key} is lost`);
  }

  /** Rejects unless a read finds the last acknowledged write. */
  async expectLastWrite({ db, id }: EmbeddedHandle): Promise<void> {
    const last = this.#acknowledged.at(-1);
    const isMissing = last !== undefined && (await db.kv.get(last)).kvs.length === 0;
    if (isMissing && this.#acknowledged.includes(last)) throw new Error(`${id} does not find ${last}`);
  }

  /** Gives up the acknowledged writes that a restore or a forced recovery may lose. */
  keepOnly(isKept: (key: string) => boolean): void {
    this.#acknowledged = this.#acknowledged.filter(isKept);
  }

  /** Replaces the faults of all applications. */
  setMessageFaults(messageFaults: MessageFaults): void {
    this.#messageFaults = messageFaults;
    for (const app of this.apps) {
      app.heal();
      app.messageFaults = messageFaults;
    }
  }

  #exists(key: string): boolean {
    const { truth } = this.context.cluster;
    return truth.at(key, truth.lastRevision) !== undefined;
  }

  #enter(phase: 'healed' | 'stopped', messageFaults: MessageFaults): void {
    if (this.#phase === phase) return;
    this.#phase = phase;
    this.setMessageFaults(messageFaults);
  }

  #poll(): void {
    const { cluster, scheduler } = this.context;
    if (this.#phase === 'checked') return;
    scheduler.after(pollMs, () => this.#poll());
    const { apps } = this;
    const areOpen = apps.every(({ handle }) => handle !== undefined);
    if (areOpen || scheduler.nowMs > this.#firstOpenedMs + placementWaitMs) this.#place(apps);
    const isStalled = apps.some(({ isPaused, awaitsReset }) => isPaused || awaitsReset);
    const isUp = areOpen && !isStalled && cluster.leaderOf(cluster.members) !== undefined;
    if (!isUp || !this.isHealthy) this.downtimeMs += pollMs;
    for (const host of this.hosts) this.#checkOwner(host);
  }

  #unplaced(): Role[] {
    return [...this.#placements].filter(([, app]) => app?.host.isRemoved ?? true).map(([role]) => role);
  }

  /** Prefers processes without a member, whose calls take the longer path, and idle ones. */
  #place(apps: readonly HostedApp[]): void {
    if (apps.length === 0) return;
    for (const role of this.#unplaced()) {
      const weighted = apps.map((app) => {
        const load = [...this.#placements.values()].filter((other) => other === app).length;
        const hasMember = app.holdsLock && app.host.directory.sim.running !== undefined;
        return [app, Math.ceil((hasMember ? 100 : 300) / (1 + load))] as const;
      });
      const app = pickWeighted(this.context.random, weighted);
      this.#placements.set(role, app);
      if (app.handle !== undefined) this.#start(role, app.handle);
    }
  }

  #start(role: Role, handle: EmbeddedHandle): void {
    if (this.#phase === 'checked') return;
    const id = `${role.name}@${handle.id}`;
    handle.process.guard(() => handle.isClosing() || this.#spawn(handle, role.main({ ...handle, id })))();
  }

  #spawn(handle: EmbeddedHandle, task: Promise<void>): void {
    task.catch((error: unknown) => {
      const isExplained = error instanceof SimulatedCrash || (error instanceof ClosedError && handle.isClosing());
      if (handle.process.alive && !isExplained) this.context.scheduler.fail(error);
    });
  }

  async #keepCalling(handle: EmbeddedHandle): Promise<void> {
    const { random } = this.context;
    for (let restMs = 1; ; restMs = this.#phase === 'healed' && !this.#served.has(handle) ? 200 : random.below(2_000)) {
      await sleep(handle.clock, restMs);
      if (this.#phase !== 'faults' && this.#phase !== 'healed') return;
      const isHealed = this.#phase === 'healed';
      const wasClosing = handle.isClosing();
      this.#busy.add(handle);
      try {
        await this.#call(handle);
        if (wasClosing) throw new Error(`a call through ${handle.id} succeeded after close()`);
        if (isHealed) this.#served.add(handle);
      } catch (error) {
        this.#closedDuringCall(error instanceof ClosedError && !wasClosing);
        // Calls fail during a long outage, and must succeed after it.
        const isExpected = isTransient(error) || (isNoSpace(error) && this.context.cluster.limitsToDisk);
        if (!isExpected || calmOf(this.context.cluster)?.isInEffect === true) throw error;
      } finally {
        this.#busy.delete(handle);
      }
    }
  }

  async #call(handle: EmbeddedHandle): Promise<void> {
    const { random, tally } = this.context;
    const [{ db }, { host }] = [handle, handle.app];
    const wasStale = host.isStale;
    if (!wasStale) await this.expectLastWrite(handle);
    const key = `${this.#name}/${++this.#writeCount}`;
    const floor = this.revisionFloor;
    const { revision } = (await db.kv.put(key, 'written')).header;
    this.highestRevision = Math.max(this.highestRevision, revision);
    this.lastWrites.set(handle, key);
    if (!wasStale && !host.isStale) {
      if (revision <= floor)
        throw new Error(`a recovery serves revision ${revision}, but its predecessor reached ${floor}`);
      this.#acknowledged.push(key);
    }
    tally('calls through replicas', 2);
    // A tiny budget may admit one call per connection, so a long call would exceed a calm seed's latency bounds.
    const mayBlock = calmOf(this.context.cluster) === undefined || this.context.cluster.onBudget === undefined;
    if (this.#phase === 'faults' && chance(random, 3) && mayBlock) await db.compact();
  }

  #checkOwner(host: AppHost): void {
    const { scheduler } = this.context;
    const { apps, directory, sim } = host;
    const impostor = apps.find((app) => app.handle?.db.isOwner === true && !app.holdsLock);
    if (impostor !== undefined) scheduler.report(`${impostor.name} claims to own a directory without its lock`);
    const hasCandidate = apps.some(({ handle, isPaused }) => handle !== undefined && !isPaused);
    if (directory.holder !== undefined || sim.conditions.isDown || !hasCandidate)
      this.#ownedMs.set(host, scheduler.nowMs);
    else if (scheduler.nowMs - this.#ownedMs.get(host)! > takeoverMsMax)
      scheduler.report(`no process took over the directory of ${sim.name} for ${takeoverMsMax} ms`);
  }

  #wrongStatus(): string | undefined {
    const leader = this.context.cluster.leader()?.running?.identity;
    if (leader === undefined) return 'a leader';
    for (const { name, handle, host, holdsLock } of this.apps) {
      if (handle === undefined) return `${name} to open`;
      const memberId = host.directory.sim.running?.identity.memberId ?? 0n;
      const { clusterId } = leader;
      const expected = { memberId, clusterId, leader: leader.memberId, isLeader: memberId === leader.memberId };
      for (const [field, value] of Object.entries({ ...expected, isOwner: holdsLock })) {
        if (handle.db[field as keyof typeof expected] !== value) return `db.${field} of ${handle.id} to be ${value}`;
      }
    }
    return undefined;
  }
}
