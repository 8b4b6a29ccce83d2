/**
 * Warns when the event loop that a member shares with its application delays Raft, or the other
 * processes of a shared directory. A timer stands in for their messages, and its delays fill a leaky
 * bucket.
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

/** Delays from this length on are stalls, which the owner of a directory may cause for a fraction of the time. */
const stallMsMin = 50;
const toleratedStallFraction = 0.1;
const stallBucketMs = 1_000;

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

/**
 * Warns if the loop keeps delaying Raft. One period adds only so much, so a single pause never warns,
 * however long it is. Returns a function that stops monitoring.
 */
export function warnOfLoopDelay(logger: Pick<Logger, 'warn'>, loop: EventLoop = nodeEventLoop): () => void {
  const { clock } = loop;
  // The first period is not counted, because the application may still be starting.
  let period = { isCounted: false, endMs: clock.nowMs() + periodMs, samples: 0, delayMs: 0 };
  let levelMs = 0;

  const endPeriod = (): void => {
    const meanMs = period.isCounted && !loop.isInspected() ? period.delayMs / period.samples : 0;
    period = { isCounted: true, endMs: clock.nowMs() + periodMs, samples: 0, delayMs: 0 };
    levelMs = Math.max(0, levelMs + Math.min(meanMs, countedMsMax) - toleratedMs);
    if (levelMs < bucketMs) return;
    warned.add(loop);
    logger.warn(
      'the event loop keeps delaying Raft, which slows down the whole cluster: ' +
        'pass thread: true to open() to run this member in a worker thread',
      { meanDelayMs: Math.ceil(meanMs) },
    );
  };

  return sampleDelays(loop, (delayMs) => {
    period.delayMs += delayMs;
    period.samples++;
    if (clock.nowMs() >= period.endMs) endPeriod();
  });
}

/**
 * Warns if the owner of a shared directory blocks its loop for a second, in one stall or in a series
 * of them. Returns a function that stops monitoring.
 */
export function warnOfOwnerStall(logger: Pick<Logger, 'warn'>, loop: EventLoop = nodeEventLoop): () => void {
  let levelMs = 0;
  return sampleDelays(loop, (delayMs) => {
    const stallMs = delayMs >= stallMsMin && !loop.isInspected() ? delayMs : 0;
    levelMs = Math.max(0, levelMs + stallMs - toleratedStallFraction * sampleIntervalMs);
    if (levelMs < stallBucketMs) return;
    warned.add(loop);
    logger.warn(
      'this process blocked its event loop, which stalled the other processes that share its data directory: ' +
        'pass thread: true to open() in all of them',
      { stalledMs: Math.ceil(levelMs) },
    );
  });
}

/** Reports the delay of each timer, until the loop has caused a warning or the returned function is called. */
function sampleDelays(loop: EventLoop, onDelay: (delayMs: number) => void): () => void {
  const { clock } = loop;
  let timer: Timer;
  const sample = (): void => {
    const [dueMs, activeMs] = [clock.nowMs() + sampleIntervalMs, loop.activeMs()];
    timer = clock.after(sampleIntervalMs, () => {
      if (warned.has(loop)) return;
      // A loop that was idle during the delay was suspended, or was waiting for a CPU.
      const delayMs = Math.min(clock.nowMs() - dueMs, loop.activeMs() - activeMs);
      sample();
      onDelay(Math.max(0, delayMs - timerResolutionMs));
    });
  };
  sample();
  return () => timer.cancel();
}
