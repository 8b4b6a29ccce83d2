/**
 * Checks that run before every handler, as in etcd's interceptor: learner restrictions, the client
 * API version, and the require-leader metadata.
 */
import { isUtf8 } from 'node:buffer';
import type { Clock, Counter, Meter, Timer } from '@quorate/base';
import { KvError, methodsByPath, type RangeRequest } from '@quorate/proto';
import type { CallGuard, StreamKeeper } from './instrument.ts';
import type { ServerCall } from './service.ts';

/** Rejects calls that a learner does not serve, according to proto/methods.json. */
export function learnerGuard(isLearner: () => boolean): CallGuard {
  return (_call, { path }, request) => {
    if (!isLearner()) return undefined;
    const served = methodsByPath.get(path)?.learnerServes;
    const isServed = served === 'serializable' ? (request as RangeRequest).serializable : served === 'all';
    return isServed ? undefined : new KvError('learner');
  };
}

/**
 * Bounds the cardinality of the client-supplied version label. Further versions count as "other".
 */
const versionsMax = 64;

/**
 * Counts calls by client API version in `etcd_server_client_requests_total`, and rejects versions
 * that are not valid UTF-8.
 */
export function clientVersionGuard(meter: Meter): CallGuard {
  const counters = { unary: new Map<string, Counter>(), stream: new Map<string, Counter>() };
  const counterOf = (type: 'unary' | 'stream', version: string): Counter => {
    const known = counters[type].get(version);
    if (known !== undefined) return known;
    if (counters[type].size >= versionsMax && version !== 'other') return counterOf(type, 'other');
    const counter = meter.counter({
      name: 'etcd_server_client_requests_total',
      help: 'The total number of client requests per client version.',
      labels: { type, client_api_version: version },
    });
    counters[type].set(version, counter);
    return counter;
  };
  return (call, { kind }) => {
    const version = call.metadata.get('client-api-version') ?? 'unknown';
    const type = kind === 'unary' ? 'unary' : 'stream';
    let counter = counters[type].get(version);
    if (counter === undefined) {
      // Validate only unseen versions. Checking every call would add 5% to the cost of a read.
      if (!isUtf8(Buffer.from(version, 'latin1'))) return new KvError('invalidClientApiVersion');
      counter = counterOf(type, version);
    }
    counter.add();
    return undefined;
  };
}

/**
 * Consecutive leaderless checks before streams are closed. This is more lenient than for new calls,
 * because reconnecting is expensive.
 */
const leaderlessChecksMax = 3;

export interface LeaderMonitorOptions {
  readonly clock: Clock;
  readonly electionMs: number;
  /**
   * Returns the clock time since which this member has had no leader: -Infinity if it never had
   * one, or undefined if it has one now.
   */
  readonly leaderlessSinceMs: () => number | undefined;
}

/**
 * Election timeouts after losing the leader during which calls are still accepted. A new leader is
 * likely soon, and applications abandon a rejected watch. An etcd follower reports a dead leader
 * for just as long.
 */
const graceElectionTimeouts = 2;

/**
 * Implements the `hasleader: true` metadata. Rejects such calls while the member has no leader,
 * except during a short grace period, and closes such streams after three election timeouts without
 * one.
 */
export class LeaderMonitor implements StreamKeeper {
  readonly #options: LeaderMonitorOptions;
  readonly #ends = new Set<(error: KvError) => void>();
  #leaderless = 0;
  #timer: Timer | undefined;

  constructor(options: LeaderMonitorOptions) {
    this.#options = options;
  }

  readonly guard: CallGuard = (call) => {
    if (!wantsLeader(call)) return undefined;
    const { clock, electionMs, leaderlessSinceMs } = this.#options;
    const sinceMs = leaderlessSinceMs();
    const hasRecentLeader = sinceMs === undefined || clock.nowMs() - sinceMs < graceElectionTimeouts * electionMs;
    return hasRecentLeader ? undefined : new KvError('noLeader');
  };

  keep(call: ServerCall, end: (error: KvError) => void): (() => void) | undefined {
    if (!wantsLeader(call)) return undefined;
    this.#ends.add(end);
    return () => void this.#ends.delete(end);
  }

  start(): void {
    this.#timer = this.#options.clock.after(this.#options.electionMs, () => {
      this.#check();
      this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #check(): void {
    this.#leaderless = this.#options.leaderlessSinceMs() === undefined ? 0 : this.#leaderless + 1;
    if (this.#leaderless < leaderlessChecksMax) return;
    for (const end of [...this.#ends]) end(new KvError('noLeader'));
  }
}

function wantsLeader(call: ServerCall): boolean {
  return call.metadata.get('hasleader') === 'true';
}
