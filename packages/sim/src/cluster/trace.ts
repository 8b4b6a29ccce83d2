/**
 * Records the notable events of a run and prints them as a timeline. Two runs of a seed must
 * produce identical traces, which a running hash verifies.
 */
import type { Scheduler } from '../scheduler.ts';
import { hashText } from './random.ts';

export interface TraceEvent {
  readonly atMs: number;
  readonly text: string;
  readonly isFault: boolean;
}

export class Trace {
  readonly #scheduler: Scheduler;
  readonly #events: TraceEvent[] = [];
  #hash = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  add(text: string): void {
    this.#record(text, false);
  }

  /** Records a fault, unless it did not apply, or the start of a phase. A timeline never omits these. */
  addFault(text: string | undefined): void {
    if (text !== undefined) this.#record(text, true);
  }

  get events(): readonly TraceEvent[] {
    return this.#events;
  }

  /** The event count and the hash of all events so far. */
  get digest(): string {
    return `${this.#events.length}:${this.#hash.toString(16)}`;
  }

  /** Formats all faults, marked with `*`, and the last `eventsMax` other events, one per line. */
  timeline(eventsMax = 40): string {
    return formatTimeline(this.#events, eventsMax);
  }

  #record(text: string, isFault: boolean): void {
    const atMs = this.#scheduler.nowMs;
    this.#hash = hashText(`${atMs} ${text}`, this.#hash);
    this.#events.push({ atMs, text, isFault });
  }
}

/** Formats any list of events like {@link Trace.timeline}. */
export function formatTimeline(events: readonly TraceEvent[], eventsMax: number = Number.POSITIVE_INFINITY): string {
  let toOmit = events.filter(({ isFault }) => !isFault).length - eventsMax;
  const lines = toOmit > 0 ? [`(${toOmit} earlier events are omitted)`] : [];
  for (const { atMs, text, isFault } of events) {
    if (isFault || toOmit-- <= 0)
      lines.push(`${(atMs / 1_000).toFixed(3).padStart(8)} s ${isFault ? '*' : ' '} ${text}`);
  }
  return lines.join('\n');
}
