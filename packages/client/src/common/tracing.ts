/**
 * Publishes calls and lock acquisitions on tracing channels. Hot paths check `hasSubscribers`
 * first, so that they create no event or promise without a subscriber.
 */
import { type TracingChannel, tracingChannel } from 'node:diagnostics_channel';

/** The fields of all tracing events. One object is published for every phase of an operation. */
export interface TraceEvent {
  /** Why the operation failed. Set before the `error` event. */
  error?: unknown;
}

/** An event of the `quorate:call` tracing channel: one unary call, including its retries. */
export interface CallTraceEvent extends TraceEvent {
  /** The gRPC method, such as `etcdserverpb.KV/Put`. */
  readonly method: string;
  /** True for a call to a member that runs in this process. */
  readonly isEmbedded: boolean;
}

/** An event of the `quorate:lock` tracing channel: the wait for a lock. */
export interface LockTraceEvent extends TraceEvent {
  /** The name of the lock. */
  readonly name: string;
  /** True from `asyncStart` on if the lock was acquired. */
  isAcquired: boolean;
}

export type TraceChannel<Event extends TraceEvent> = TracingChannel<unknown, Event>;

export const callChannel: TraceChannel<CallTraceEvent> = tracingChannel('quorate:call');
const lockChannel: TraceChannel<LockTraceEvent> = tracingChannel('quorate:lock');

/** Traces a unary call to the method with this HTTP/2 path. */
export function traceCall<Response>(
  path: string,
  isEmbedded: boolean,
  call: () => Promise<Response>,
): Promise<Response> {
  return trace(callChannel, { method: path.slice(1), isEmbedded }, call);
}

/** Traces a lock acquisition. `acquire` resolves with false or undefined if the lock is held. */
export function traceLock<Result>(name: string, acquire: () => Promise<Result>): Promise<Result> {
  if (!lockChannel.hasSubscribers) return acquire();
  const event: LockTraceEvent = { name, isAcquired: false };
  return trace(lockChannel, event, acquire, (result) => {
    event.isAcquired = Boolean(result);
  });
}

/**
 * Publishes the same events as `tracePromise`, which cannot be used because it adds the result, and
 * with it stored values, to the event. `onResult` may complete the event, also with an `error`.
 */
export async function trace<Event extends TraceEvent, Result>(
  channel: TraceChannel<Event>,
  event: Event,
  operation: () => Promise<Result>,
  onResult?: (result: Result) => void,
): Promise<Result> {
  try {
    const result = await start(channel, event, operation);
    onResult?.(result);
    return result;
  } catch (error) {
    event.error = error;
    throw error;
  } finally {
    finish(channel, event);
  }
}

/** Like {@link trace}, including the async events, so that subscribers need no special case. */
export function traceSync<Event extends TraceEvent, Result>(
  channel: TraceChannel<Event>,
  event: Event,
  operation: () => Result,
): Result {
  try {
    return start(channel, event, operation);
  } catch (error) {
    event.error = error;
    throw error;
  } finally {
    finish(channel, event);
  }
}

function start<Event extends TraceEvent, Result>(
  channel: TraceChannel<Event>,
  event: Event,
  operation: () => Result,
): Result {
  let result!: Result;
  channel.start.runStores(event, () => {
    try {
      result = operation();
    } finally {
      channel.end.publish(event);
    }
  });
  return result;
}

function finish<Event extends TraceEvent>(channel: TraceChannel<Event>, event: Event): void {
  if ('error' in event) channel.error.publish(event);
  channel.asyncStart.publish(event);
  channel.asyncEnd.publish(event);
}
