/**
 * Process metrics beyond prom-client's defaults: file descriptors, under etcd's names, and event
 * loop delay.
 */
import { readdirSync } from 'node:fs';
import { type IntervalHistogram, monitorEventLoopDelay } from 'node:perf_hooks';
import { type Clock, exponentialBuckets, type Histogram, type Meter, type Timer } from '@quorate/base';
import { fileDescriptorLimit } from '@quorate/rpc';

/**
 * Resolution of the native event loop monitor. It costs 0.5% of a core when idle, compared with
 * 1.6% at 1 ms. Delays can be underreported by up to this much.
 */
const loopCheckMs = 5;
/** Interval for copying the monitor's samples into the histogram. */
const loopReadMs = 500;
/** Delays up to this value share one bucket. */
const shortestDelayMs = 1;

/** Registers `os_fd_used` and `os_fd_limit`. */
export function observeFileDescriptors(meter: Meter): void {
  meter.observedGauge({ name: 'os_fd_used', help: 'The number of used file descriptors.' }, usedFileDescriptors);
  meter.observedGauge({ name: 'os_fd_limit', help: 'The file descriptor limit.' }, fileDescriptorLimit);
}

/**
 * Records event loop delay in `quorate_event_loop_delay_seconds`. Calls `onDelay` every 500 ms with
 * the longest delay in milliseconds. Returns a function that stops monitoring.
 */
export function watchEventLoop(clock: Clock, meter: Meter, onDelay: (delayMs: number) => void = () => {}): () => void {
  const delays = meter.histogram(
    { name: 'quorate_event_loop_delay_seconds', help: 'Delay of the event loop.' },
    exponentialBuckets(shortestDelayMs / 1000, 2, 14),
  );
  const intervals = monitorEventLoopDelay({ resolution: loopCheckMs });
  intervals.enable();
  let timer: Timer;
  // The monitor restarts with its first sample, so the time until then is measured here.
  const sampleFirst = (): void => {
    const beganMs = clock.nowMs();
    timer = clock.after(loopCheckMs, () => {
      const firstMs = Math.max(0, clock.nowMs() - beganMs - loopCheckMs);
      delays.observe(firstMs / 1000);
      timer = clock.after(loopReadMs, () => read(firstMs));
    });
  };
  const read = (firstMs: number): void => {
    const longestMs = Math.max(firstMs, takeDelays(intervals, delays));
    sampleFirst();
    onDelay(longestMs);
  };
  sampleFirst();
  return () => {
    timer.cancel();
    intervals.disable();
  };
}

/**
 * Moves the monitor's samples, in nanoseconds, into `delays`. Returns the longest delay in
 * milliseconds.
 */
function takeDelays(intervals: IntervalHistogram, delays: Histogram): number {
  const delayOf = (nanoseconds: number): number => Math.max(0, nanoseconds / 1e6 - loopCheckMs);
  const { count } = intervals;
  if (count === 0) return 0;
  const longestMs = delayOf(intervals.max);
  // A percentile lookup takes 4 µs, so use the mean when all delays are short.
  const isQuiet = longestMs <= shortestDelayMs;
  const usualMs = delayOf(intervals.mean);
  for (let i = 0; i < count; i++) {
    delays.observe((isQuiet ? usualMs : delayOf(intervals.percentile(((i + 0.5) * 100) / count))) / 1000);
  }
  intervals.reset();
  return longestMs;
}

function usedFileDescriptors(): number {
  try {
    return readdirSync('/proc/self/fd').length;
  } catch {
    // /proc is available only on Linux.
    return 0;
  }
}
