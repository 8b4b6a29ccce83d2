/**
 * Closed-loop load generator. Each caller has one request in flight, and callers are spread over
 * connections and endpoints. They run only during their server's turn and drain between turns.
 */

import { Histogram } from '../common/histogram.ts';
import { type Caller, Connection, type Credentials } from './connection.ts';
import { kubernetesCallers } from './kubernetes.ts';
import { needsGo, type Operation, requests } from './requests.ts';

export interface LoadTask extends Credentials {
  readonly endpoints: readonly string[];
  readonly operation: Operation;
  readonly callers: number;
  readonly connections: number;
  readonly valueBytes: number;
  /** Number of 8-byte keys, which are used round-robin. */
  readonly keyCount: number;
  /** Number of watches on the written keys. Only `kubernetes` and `watch` use it. */
  readonly watchers: number;
}

/** One turn: the callers start, ramp up for `runInMs`, are measured, and then drain. */
export interface Turn {
  readonly runInMs: number;
  readonly measuredMs: number;
}

/** Cumulative results of the measured parts of all turns so far. */
export interface LoadResult {
  readonly perSecond: number;
  readonly count: number;
  readonly failures: number;
  readonly meanMs: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  /** Total number of operations, including unmeasured ones. */
  readonly operations: number;
}

/** Opens the connections and returns a function that runs one turn per call. */
export async function prepareLoad(task: LoadTask): Promise<(turn: Turn) => Promise<LoadResult>> {
  const connections = await Promise.all(
    Array.from({ length: task.connections }, (_, i) =>
      Connection.open(task.endpoints[i % task.endpoints.length]!, task),
    ),
  );
  const callers = await callersOf(task, connections);
  const histogram = new Histogram();
  const state = { isMeasuring: false, isOver: false, inFlight: 0, failures: 0, operations: 0, measuredMs: 0 };
  let onDrained: () => void = () => {};

  const begin = (call: Caller): void => {
    let startedMs = performance.now();
    const onResponse = (succeeded: boolean): void => {
      // Calls on a closed connection fail immediately, so this loop would never yield.
      if (!succeeded && connections.some(({ isClosed }) => isClosed)) throw new Error('a server closed a connection');
      const nowMs = performance.now();
      state.operations++;
      if (state.isMeasuring) {
        if (succeeded) histogram.record(nowMs - startedMs);
        else state.failures++;
      }
      startedMs = nowMs;
      if (!state.isOver) call(onResponse);
      else if (--state.inFlight === 0) onDrained();
    };
    call(onResponse);
  };

  return async ({ runInMs, measuredMs }) => {
    const drained = new Promise<void>((resolve) => (onDrained = resolve));
    state.isOver = false;
    state.inFlight = task.callers;
    for (const call of callers) begin(call);
    await delay(runInMs);
    state.isMeasuring = measuredMs > 0;
    const beganMs = performance.now();
    await delay(measuredMs);
    if (state.isMeasuring) state.measuredMs += performance.now() - beganMs;
    state.isMeasuring = false;
    state.isOver = true;
    await drained;
    return {
      perSecond: (histogram.count * 1000) / state.measuredMs,
      count: histogram.count,
      failures: state.failures,
      meanMs: histogram.meanMs,
      p50Ms: histogram.percentileMs(0.5),
      p99Ms: histogram.percentileMs(0.99),
      maxMs: histogram.maxMs,
      operations: state.operations,
    };
  };
}

async function callersOf(task: LoadTask, connections: readonly Connection[]): Promise<Caller[]> {
  const callerConnections = Array.from({ length: task.callers }, (_, i) => connections[i % connections.length]!);
  if (task.operation === 'kubernetes') return kubernetesCallers(task, callerConnections);
  if (needsGo(task.operation)) throw new Error(`operation "${task.operation}" needs --client go`);
  const { path, next } = requests({ ...task, operation: task.operation });
  return callerConnections.map((connection) => (onResponse) => connection.call(path, next(), onResponse));
}

function delay(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
