/** The probes of one connection: when a check is due, and what its member responds. */
import {
  emptyBytes,
  HealthCheckResponse,
  HealthCheckResponseServingStatus,
  MemberListRequest,
  Status,
  services,
} from '@quorate/proto';
import { isTimeout, kvCodeOf, RpcError } from '../common/errors.ts';
import type { Attempt, Channel } from '../transport/channel.ts';
import { lacksQuorum } from './call-retry.ts';
import type { Flight } from './flights.ts';
import { anonymous, type Credentials } from './login.ts';

/** A `leader` probe asks whether the member has a leader. A `read` probe also tests that it reaches it. */
export type ProbeKind = 'leader' | 'read';

export type ProbeResult = 'serving' | 'leaderless' | 'stalled' | 'timedOut' | 'unknown';

/** An attempt that has waited for this long causes checks. */
export const slowCallMs = 500;
/** Interval between the checks of a connection whose calls are slow or fail. */
const urgentIntervalMs = 1_000;
/** Interval between the checks of a connection that has streams or is avoided. */
const routineIntervalMs = 3_000;
/** A read costs the cluster a round of heartbeats, so only one in this many routine checks includes it. */
const routineChecksPerRead = 5;
const timeoutMinMs = 2_000;
const timeoutMaxMs = 10_000;
const credentialCodes: readonly unknown[] = ['invalidAuthToken', 'authOldRevision', 'userEmpty'];
const requireLeader = { hasleader: 'true' };
const notServing = HealthCheckResponse.encode({ status: HealthCheckResponseServingStatus.NOT_SERVING });

export class Probes {
  /** Whether a call has timed out or found no quorum since the last check. */
  hasFailedCall = false;
  readonly #channel: Channel;
  readonly #timeoutMs: number;
  readonly #inFlight = new Set<AbortController>();
  /** Start time of the last check, or Infinity during one. */
  #checkedMs = Number.NEGATIVE_INFINITY;
  /** Number of checks that only streams and parked calls have caused. */
  #routineChecks = 0;
  /** Number of consecutive checks that found the member stalled. */
  #stalledChecks = 0;
  /** The credentials that the member last rejected. */
  #rejectedCredentials: Credentials | undefined;
  #isClosed = false;

  constructor(channel: Channel, dialTimeoutMs: number) {
    this.#channel = channel;
    this.#timeoutMs = Math.min(Math.max(dialTimeoutMs, timeoutMinMs), timeoutMaxMs);
  }

  /** Begins a check if one is due, and returns its kind. The caller must then call {@link endCheck}. */
  beginCheck(nowMs: number, flights: readonly Flight[], isAvoided: boolean): ProbeKind | undefined {
    const waiting = flights.filter(({ isMonitored, sentMs }) => isMonitored && nowMs - sentMs >= slowCallMs);
    const isUrgent = this.hasFailedCall || waiting.some(({ kind }) => kind === 'retriable' || kind === 'final');
    if (!isUrgent && !isAvoided && waiting.length === 0) return undefined;
    if (nowMs - this.#checkedMs < (isUrgent ? urgentIntervalMs : routineIntervalMs)) return undefined;
    this.#checkedMs = Number.POSITIVE_INFINITY;
    this.hasFailedCall = false;
    return isUrgent || isAvoided || ++this.#routineChecks % routineChecksPerRead === 0 ? 'read' : 'leader';
  }

  /** Returns the number of consecutive checks that found the member stalled. */
  endCheck(beganMs: number, isStalled: boolean): number {
    this.#checkedMs = beganMs;
    this.#stalledChecks = isStalled ? this.#stalledChecks + 1 : 0;
    return this.#stalledChecks;
  }

  async leader(): Promise<ProbeResult> {
    const outcome = await this.#send(services.health.methods.check.path, emptyBytes, requireLeader);
    if (outcome instanceof Uint8Array) return notServing.equals(outcome) ? 'stalled' : 'serving';
    if (isTimeout(outcome)) return 'timedOut';
    if (kvCodeOf(outcome) === 'noLeader') return 'leaderless';
    // A proxy may lack the health service.
    return outcome instanceof RpcError && outcome.status === Status.UNIMPLEMENTED ? 'serving' : 'unknown';
  }

  /** Needs no valid credentials, because a member completes the read before it rejects the caller. */
  async read(credentials: Credentials): Promise<'serving' | 'stalled'> {
    const request = MemberListRequest.encode({ linearizable: true });
    // An idle client does not renew its token, and etcd logs a warning for each use of an expired one.
    const metadata = credentials === this.#rejectedCredentials ? anonymous : credentials;
    const outcome = await this.#send(services.cluster.methods.memberList.path, request, metadata);
    if (credentialCodes.includes(kvCodeOf(outcome))) this.#rejectedCredentials = credentials;
    return isTimeout(outcome) || lacksQuorum(outcome) ? 'stalled' : 'serving';
  }

  close(): void {
    this.#isClosed = true;
    for (const probe of this.#inFlight) probe.abort();
  }

  /** Resolves with the response or the error, or with undefined once closed. */
  async #send(path: string, request: Buffer, metadata: Attempt['metadata']): Promise<unknown> {
    if (this.#isClosed) return undefined;
    const probe = new AbortController();
    const attempt = { timeoutMs: this.#timeoutMs, signal: probe.signal, metadata, isBackground: true };
    this.#inFlight.add(probe);
    try {
      return await this.#channel.unary(path, request, attempt);
    } catch (failure) {
      return failure;
    } finally {
      this.#inFlight.delete(probe);
    }
  }
}
