/**
 * Measures the request timeout in the time during which the member could run, so that an application
 * that blocks its event loop does not fail the requests in flight. See docs/internals/raft-loop.md.
 */
import type { Clock } from '@quorate/base';

interface Pause {
  readonly startMs: number;
  readonly endMs: number;
}

export class RequestTimeout {
  readonly #clock: Pick<Clock, 'nowMs'>;
  readonly #timeoutMs: number;
  readonly #gapMsMax: number;
  /** The pauses that can affect a request, oldest first. Each follows `gapMsMax` of running time, which bounds their number. */
  #pauses: Pause[] = [];
  #runningAtMs: number;

  /** The part of a gap between two ticks that exceeds `gapMsMax` is a pause. */
  constructor(clock: Pick<Clock, 'nowMs'>, timeoutMs: number, gapMsMax: number) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#gapMsMax = gapMsMax;
    this.#runningAtMs = clock.nowMs();
  }

  /** Records that the member is running. */
  tick(): void {
    const startMs = this.#runningAtMs + this.#gapMsMax;
    const nowMs = this.#clock.nowMs();
    this.#runningAtMs = nowMs;
    if (nowMs <= startMs) return;
    this.#pauses.push({ startMs, endMs: nowMs });
    this.#pauses = this.#pauses.filter(({ endMs }) => this.#deadlineMs(endMs) > nowMs);
  }

  /** Returns the time that is left for a request that started at `startedMs`. */
  leftMs(startedMs: number): number {
    // After a pause, the caller's timer may fire before the member's tick.
    this.tick();
    return this.#deadlineMs(startedMs) - this.#runningAtMs;
  }

  isOverdue(startedMs: number): boolean {
    return this.leftMs(startedMs) <= 0;
  }

  #deadlineMs(startedMs: number): number {
    let deadlineMs = startedMs + this.#timeoutMs;
    for (const { startMs, endMs } of this.#pauses) deadlineMs += Math.max(endMs - Math.max(startMs, startedMs), 0);
    return deadlineMs;
  }
}
