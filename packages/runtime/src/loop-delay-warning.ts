/**
 * Warns when the event loop that a member shares with its application keeps delaying Raft. A timer
 * stands in for a Raft message, and its mean delay in each period fills a leaky bucket. One period
 * adds only so much, so a single pause never warns, however long it is.
 */
import { createRequire } from 'node:module';
import { performance } from 'node:perf_hooks';
import { execPath, features } from 'node:process';
import type { Clock, Logger, Timer } from '@quorate/base';
import { backgroundClock } from '@quorate/base/node';

const sampleIntervalMs = 100;
/** Timers fire this late even on an idle loop. */
const timerResolutionMs = 1;
const periodMs = 10_000;
/** The mean delay that leaks out of the bucket in each period, and the most that one can add. */
const toleratedMs = 0.5;
const countedMsMax = 5;
/** Three periods of long delays fill the bucket, as do 10 to 20 with 5 ms tasks at 70% load. */
const bucketMs = 10;

export interface EventLoop {
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  /** Returns the total time that the loop has spent running code instead of waiting for events. */
  activeMs(): number;
  /** Returns whether a debugger can attach, whose breakpoints look like long tasks. */
  isInspected(): boolean;
}

const nodeEventLoop: EventLoop = {
  clock: backgroundClock,
  activeMs: () => performance.eventLoopUtilization().active,
  isInspected,
};

/** Members that share a loop, or succeed each other on it, warn only once. */
const warned = new WeakSet<EventLoop>();

/** Returns whether a debugger can attach to this process. */
export function isInspected(): boolean {
  // Importing node:inspector throws in a build of Node.js without it.
  return features.inspector && createRequire(execPath)('node:inspector').url() !== undefined;
}

/** Starts monitoring the loop. Returns a function that stops it. */
export function warnOfLoopDelay(logger: Pick<Logger, 'warn'>, loop: EventLoop = nodeEventLoop): () => void {
  const { clock } = loop;
  let timer: Timer;
  // The first period is not counted, because the application may still be starting.
  let period = { isCounted: false, endMs: clock.nowMs() + periodMs, samples: 0, delayMs: 0 };
  let levelMs = 0;

  const sample = (): void => {
    const [dueMs, activeMs] = [clock.nowMs() + sampleIntervalMs, loop.activeMs()];
    timer = clock.after(sampleIntervalMs, () => {
      // A loop that was idle during the delay was suspended, or was waiting for a CPU.
      const delayMs = Math.min(clock.nowMs() - dueMs, loop.activeMs() - activeMs);
      period.delayMs += Math.max(0, delayMs - timerResolutionMs);
      period.samples++;
      if (clock.nowMs() >= period.endMs) endPeriod();
      if (!warned.has(loop)) sample();
    });
  };

  const endPeriod = (): void => {
    const meanMs = period.isCounted && !loop.isInspected() ? period.delayMs / period.samples : 0;
    period = { isCounted: true, endMs: clock.nowMs() + periodMs, samples: 0, delayMs: 0 };
    levelMs = Math.max(0, levelMs + Math.min(meanMs, countedMsMax) - toleratedMs);
    if (levelMs < bucketMs || warned.has(loop)) return;
    warned.add(loop);
    logger.warn(
      'the event loop keeps delaying Raft, which slows down the whole cluster: ' +
        'pass thread: true to open() to run this member in a worker thread',
      { meanDelayMs: Math.ceil(meanMs) },
    );
  };

  sample();
  return () => timer.cancel();
}
