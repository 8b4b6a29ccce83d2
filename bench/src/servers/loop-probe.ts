/**
 * Preloaded into a server with --import. Measures event loop delay and reports it over IPC on
 * request. The delay includes time spent waiting for a CPU, so on Linux the probe also reports the
 * main thread's actual CPU time.
 */
import { openSync, readSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';

/** Delays in milliseconds since the last report, and current memory use. */
export interface LoopReport {
  /** The 99th percentile of event loop delay. */
  readonly p99Ms: number;
  readonly maxMs: number;
  /** Maximum CPU time of the main thread between two samples, or 0 if the OS does not report it. */
  readonly workMaxMs: number;
  readonly residentBytes: number;
}

const histogram = monitorEventLoopDelay({ resolution: 1 });
histogram.enable();

/** The main thread's schedstat file, whose first field is its CPU time in nanoseconds. */
const scheduled = openScheduled();
const text = Buffer.alloc(128);
let workedMs = 0;
let workMaxMs = 0;

function openScheduled(): number | undefined {
  try {
    return openSync(`/proc/self/task/${process.pid}/schedstat`, 'r');
  } catch {
    // This is not Linux, or the kernel has no scheduler statistics.
    return undefined;
  }
}

function sample(file: number): void {
  const length = readSync(file, text, 0, text.length, 0);
  const nowMs = Number(text.toString('latin1', 0, text.indexOf(32) < 0 ? length : text.indexOf(32))) / 1e6;
  workMaxMs = Math.max(workMaxMs, nowMs - workedMs);
  workedMs = nowMs;
}

if (scheduled !== undefined) {
  sample(scheduled);
  workMaxMs = 0;
  setInterval(sample, 1, scheduled).unref();
}

process.on('message', () => {
  const report: LoopReport = {
    p99Ms: histogram.percentile(99) / 1e6,
    maxMs: histogram.max / 1e6,
    workMaxMs,
    residentBytes: process.memoryUsage.rss(),
  };
  histogram.reset();
  workMaxMs = 0;
  process.send?.(report);
});
// The IPC channel must not keep the server alive.
process.channel?.unref();
