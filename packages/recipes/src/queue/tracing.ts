/** The tracing channels of queues, and the trace context that travels with a job. */
import { tracingChannel } from 'node:diagnostics_channel';
import type { TraceEvent } from '@quorate/client';
import type { TraceChannel } from '@quorate/client/internal';

/** An event of the `quorate:job:add` tracing channel: the addition of one job. */
export interface JobTraceEvent extends TraceEvent {
  /** The name of the queue. */
  readonly queue: string;
  /** The id of the job. */
  readonly id: string;
  /**
   * Headers such as `traceparent`. Strings that a subscriber sets here when an addition starts are
   * stored with the job, and are present in the events of its attempts.
   */
  readonly traceContext: Record<string, string>;
}

/** An event of the `quorate:job:attempt` tracing channel: one call of a handler. */
export interface AttemptTraceEvent extends JobTraceEvent {
  /** The number of the attempt, starting at 1. */
  readonly attempt: number;
  /** Set before `asyncStart`. A job is `released` when it snoozes or its worker is interrupted. */
  outcome?: 'completed' | 'failed' | 'released';
}

export const addChannel: TraceChannel<JobTraceEvent> = tracingChannel('quorate:job:add');
export const attemptChannel: TraceChannel<AttemptTraceEvent> = tracingChannel('quorate:job:attempt');

/** Copies the string fields of a trace context. Returns undefined if there are none. */
export function copyTraceContext(context: unknown): Record<string, string> | undefined {
  if (typeof context !== 'object' || context === null) return undefined;
  const fields = Object.entries(context).filter(([, value]) => typeof value === 'string');
  return fields.length === 0 ? undefined : Object.fromEntries(fields);
}
