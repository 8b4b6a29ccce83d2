/**
 * Makes faults wait for a request, response or timer of a client or recipe, or for one of its
 * writes. Every kind of event gets about the same share of the faults, however rare it is, so a
 * retry or a lease renewal is hit as often as the most common call.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Random } from '@quorate/base';
import type { CallTraceEvent } from '@quorate/client';
import type { Change } from '@quorate/mvcc';
import { forkRandom } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { EventSource, FaultyConnection, ProcessEvent, ProcessEvents, ProcessHandle } from '../process-events.ts';

interface Waiter {
  readonly source: EventSource;
  readonly ordinal: number | undefined;
  readonly random: Random;
  readonly fire: (event: ProcessEvent) => void;
}

/** A fault that starts to wait at time t fires after about t divided by this number. */
const eagerness = 8;
/** Upper bound on the probability that one event fires a given fault. */
const probabilityMax = 0.5;

export class ClientTriggers {
  /** The number of events of each source so far. */
  readonly totals: Map<EventSource, number> = new Map();
  readonly #counts = new Map<EventSource, Map<string, number>>();
  readonly #cluster: SimCluster;
  readonly #events: ProcessEvents;
  /** The processes that have made a call, with the connection that they used last. */
  readonly #callers = new WeakMap<ProcessHandle, FaultyConnection | undefined>();
  readonly #waiters: Waiter[] = [];

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#events = cluster.scheduler.processEvents;
    this.#events.listener = (event) => this.#observe(event);
    cluster.truth.onRecorded((changes) => this.#written(changes));
    cluster.scheduler.whileRunning(() => this.#traceEmbeddedCalls('start', 'request'));
    cluster.scheduler.whileRunning(() => this.#traceEmbeddedCalls('asyncStart', 'response'));
  }

  /** Calls `fire` during a later event of `source`, which `ordinal` or else `seed` selects. */
  wait(source: EventSource, seed: number, fire: Waiter['fire'], ordinal?: number): void {
    this.#waiters.push({ source, ordinal, random: forkRandom(seed, 'trigger'), fire });
  }

  stop(): void {
    this.#events.listener = undefined;
  }

  #observe(event: ProcessEvent): boolean {
    const { source, kind, process } = event;
    if (source !== 'timer' && source !== 'write')
      this.#callers.set(process, event.connection ?? this.#callers.get(process));
    else if (source === 'timer' && !this.#callers.has(process) && this.#isMember(process)) return false;
    const kinds = this.#counts.get(source) ?? new Map<string, number>();
    const count = (kinds.get(kind) ?? 0) + 1;
    const total = (this.totals.get(source) ?? 0) + 1;
    this.#counts.set(source, kinds.set(kind, count));
    this.totals.set(source, total);
    // A kind that is n times as frequent has n times the count, which cancels its frequency.
    const probability = Math.min(probabilityMax, eagerness / (kinds.size * count));
    const isDue = ({ ordinal, random }: Waiter): boolean =>
      ordinal === undefined ? random.below(1e6) < 1e6 * probability : ordinal <= total;
    const at = this.#waiters.findIndex((one) => one.source === source && isDue(one));
    if (at >= 0) this.#waiters.splice(at, 1)[0]!.fire({ ...event, connection: this.#callers.get(process) });
    return at >= 0;
  }

  #isMember(process: ProcessHandle): boolean {
    return this.#cluster.members.some((member) => member.process === process);
  }

  #written(changes: readonly Change[]): void {
    if (this.#events.listener === undefined) return;
    const { type, key } = changes[0]!;
    // IDs and counters do not distinguish one step from another.
    const kind = `${type} ${changes.length > 1} ${key.replace(/[^/]*[^a-z/-][^/]*/g, '*')}`;
    this.#publish('write', kind, `the ${type} of ${JSON.stringify(key)}`);
  }

  /** Calls to a member in the same process use no connection, so only tracing reveals them. */
  #traceEmbeddedCalls(phase: string, source: EventSource): () => void {
    const onCall = (message: unknown): void => {
      const { method, isEmbedded, error } = message as CallTraceEvent;
      const text = `an embedded ${method} ${error === undefined ? source : 'error'}`;
      if (isEmbedded) this.#publish(source, text, text);
    };
    subscribe(`tracing:quorate:call:${phase}`, onCall);
    return () => unsubscribe(`tracing:quorate:call:${phase}`, onCall);
  }

  #publish(source: EventSource, kind: string, text: string): void {
    const { current: process, listener } = this.#events;
    if (process !== undefined) listener?.({ source, kind, text, process });
  }
}
