/**
 * Probes the endpoints on which calls or streams wait, and moves those away from a member that cannot
 * serve them while another one can. See docs/internals/failover.md for the invariants.
 */
import type { Clock, Timer } from '@quorate/base';
import { emptyBytes, MemberListRequest, Status, services } from '@quorate/proto';
import { isTimeout, kvCodeOf, RpcError } from '../common/errors.ts';
import type { Attempt } from '../transport/channel.ts';
import { lacksQuorum } from './call-retry.ts';
import { Flight, type FlightKind } from './flights.ts';
import type { Credentials } from './login.ts';
import type { Slot } from './slot.ts';

export interface MonitorOptions {
  readonly clock: Clock;
  readonly dialTimeoutMs: number;
  /** Returns the metadata of the current login. */
  readonly credentials: () => Credentials;
}

/** The monitor's interface to its pool. */
export interface MonitoredPool {
  dial(slot: Slot): void;
  responded(slot: Slot): void;
  unresponsive(slot: Slot): void;
}

/** The results of a probe for which calls leave a member, and the messages of their errors. */
const faults = {
  leaderless: 'the member has lost contact with the leader',
  stalled: 'the member cannot serve linearizable reads',
  unreachable: 'the member is not responding',
} as const;

type Fault = keyof typeof faults;
type Health = Fault | 'serving' | 'silent' | 'connecting' | 'unknown';

const tickMs = 500;
/** Probe interval of an endpoint whose calls are slow or fail. */
const urgentIntervalMs = 1_000;
/** Probe interval of an endpoint that has streams or is avoided. */
const routineIntervalMs = 3_000;
/** A read costs the cluster a round of heartbeats, so only one in this many routine probes includes it. */
const routineProbesPerRead = 5;
/** An interrupted Lock loses its place in the queue, so it waits out this many checks of a member that may only be slow. */
const parkedStalledChecksMax = 3;
const checksPerRedial = 7;
const probeTimeoutMinMs = 2_000;
const probeTimeoutMaxMs = 10_000;
const credentialCodes: readonly unknown[] = ['invalidAuthToken', 'authOldRevision', 'userEmpty'];
const requireLeader = { hasleader: 'true' };

export class EndpointMonitor {
  readonly #pool: MonitoredPool;
  readonly #slots: readonly Slot[];
  readonly #options: MonitorOptions;
  /** The probes in flight. */
  readonly #probes = new Set<AbortController>();
  #timer: Timer | undefined;
  #isClosed = false;
  /** Number of consecutive checks that found no member with a leader. */
  #fruitlessChecks = 0;

  constructor(pool: MonitoredPool, slots: readonly Slot[], options: MonitorOptions) {
    this.#pool = pool;
    this.#slots = slots;
    this.#options = options;
  }

  /** Registers an attempt in flight. The caller must end it. */
  track(slot: Slot, kind: FlightKind, sentMs: number): Flight {
    this.#schedule();
    return new Flight(slot.flights, kind, sentMs);
  }

  /** Has the endpoint probed soon, because a call timed out there or found no quorum. */
  callFailed(slot: Slot): void {
    slot.hasFailedCall = true;
    this.#schedule();
  }

  /** Asks the member whether it has a leader, and reports to the pool whether the connection responded. */
  async probeLeader(slot: Slot): Promise<Health> {
    const { channel } = slot;
    if (this.#isClosed) return 'unknown';
    const sentMs = this.#options.clock.nowMs();
    if (channel?.isConnected !== true) {
      if (slot.downUntilMs <= sentMs) this.#pool.dial(slot);
      return slot.misses > 0 ? 'unreachable' : 'connecting';
    }
    slot.pendingSinceMs ??= sentMs;
    const failure = await this.#send(slot, services.health.methods.check.path, emptyBytes, requireLeader);
    if (slot.channel !== channel) return isTimeout(failure) ? 'silent' : 'connecting';
    if (!isTimeout(failure)) this.#pool.responded(slot);
    else if ((slot.pendingSinceMs ?? sentMs + 1) <= sentMs) this.#pool.unresponsive(slot);
    if (isTimeout(failure)) return 'silent';
    if (kvCodeOf(failure) === 'noLeader') return 'leaderless';
    // A proxy may lack the health service.
    const isServing = failure === undefined || (failure instanceof RpcError && failure.status === Status.UNIMPLEMENTED);
    return isServing ? 'serving' : 'unknown';
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const probe of this.#probes) probe.abort();
  }

  #schedule(): void {
    if (this.#isClosed || this.#timer !== undefined) return;
    this.#timer = this.#options.clock.after(tickMs, this.#tick);
    this.#timer.unref?.();
  }

  readonly #tick = (): void => {
    this.#timer = undefined;
    const nowMs = this.#options.clock.nowMs();
    for (const slot of this.#slots) {
      const { flights, hasFailedCall, isAvoided, checkedMs } = slot;
      if (flights.length > 0 || hasFailedCall) this.#schedule();
      const waiting = flights.filter(({ sentMs }) => nowMs - sentMs >= tickMs);
      const isUrgent = hasFailedCall || waiting.some(({ kind }) => kind === 'retriable' || kind === 'final');
      if (nowMs - checkedMs < (isUrgent ? urgentIntervalMs : routineIntervalMs)) continue;
      if (isUrgent || isAvoided) void this.#check(slot, (one) => this.#probeRead(one));
      else if (waiting.length > 0) {
        const reads = ++slot.routineProbes % routineProbesPerRead === 0;
        void this.#check(slot, (one) => (reads ? this.#probeRead(one) : this.probeLeader(one)));
      }
    }
  };

  async #check(slot: Slot, probe: (slot: Slot) => Promise<Health>): Promise<void> {
    const beganMs = this.#options.clock.nowMs();
    slot.checkedMs = Number.POSITIVE_INFINITY;
    slot.hasFailedCall = false;
    let health = await probe(slot);
    // The second probe rules out that an election has ended in between.
    const isLeaderless = health === 'leaderless';
    if (isFault(health)) health = (await this.#hasAlternative(slot)) ? await probe(slot) : 'unknown';
    // Behind a balancer, a new connection may reach another member.
    if (!isLeaderless || health !== 'unknown') this.#fruitlessChecks = 0;
    else if (++this.#fruitlessChecks % checksPerRedial === 0) this.#pool.unresponsive(slot);
    slot.checkedMs = beganMs;
    slot.stalledChecks = health === 'stalled' ? slot.stalledChecks + 1 : 0;
    // A new connection says nothing about its member.
    if (health !== 'connecting')
      slot.isAvoided = health === 'leaderless' || health === 'stalled' || health === 'silent';
    if (isFault(health) && !this.#isClosed) evacuate(slot, health);
  }

  /** Resolves with true as soon as another endpoint is found to serve. */
  #hasAlternative(slot: Slot): Promise<boolean> {
    return new Promise((resolve) => {
      const probes = this.#slots.map(async (other) => {
        if (other !== slot && (await this.#probeRead(other)) === 'serving') resolve(true);
      });
      void Promise.all(probes).then(() => resolve(false));
    });
  }

  /** Like {@link probeLeader}, but also tests that the member reaches its leader. */
  async #probeRead(slot: Slot): Promise<Health> {
    const health = await this.probeLeader(slot);
    const credentials = this.#options.credentials();
    if (health !== 'serving' || this.#isClosed || credentials === slot.rejectedCredentials) return health;
    const { path } = services.cluster.methods.memberList;
    const request = MemberListRequest.encode({ linearizable: true });
    const failure = await this.#send(slot, path, request, credentials);
    // An idle client does not renew its token, and etcd logs a warning for each use of an expired one.
    if (credentialCodes.includes(kvCodeOf(failure))) slot.rejectedCredentials = credentials;
    return isTimeout(failure) || lacksQuorum(failure) ? 'stalled' : 'serving';
  }

  /** Resolves with the error of the call, or undefined if it succeeds. */
  async #send(slot: Slot, path: string, request: Buffer, metadata: Attempt['metadata']): Promise<unknown> {
    const timeoutMs = Math.min(Math.max(this.#options.dialTimeoutMs, probeTimeoutMinMs), probeTimeoutMaxMs);
    const probe = new AbortController();
    this.#probes.add(probe);
    try {
      await slot.channel!.unary(path, request, { timeoutMs, signal: probe.signal, metadata, isBackground: true });
      return undefined;
    } catch (failure) {
      return failure;
    } finally {
      this.#probes.delete(probe);
    }
  }
}

function isFault(health: Health): health is Fault {
  return health in faults;
}

/** Interrupts attempts as if their connection had been lost. */
function evacuate({ flights, endpoint, stalledChecks }: Slot, fault: Fault): void {
  const failure = { status: Status.UNAVAILABLE, details: faults[fault], endpoint: endpoint.text, sent: true };
  const isAffected: Record<FlightKind, boolean> = {
    retriable: true,
    final: false,
    stream: fault !== 'unreachable',
    parked: fault === 'leaderless' || stalledChecks > parkedStalledChecksMax,
  };
  const affected = flights.filter(({ kind }) => isAffected[kind]);
  for (const flight of affected.sort((a, b) => a.sentMs - b.sentMs)) flight.interrupt(new RpcError(failure));
}
