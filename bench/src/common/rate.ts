/** Measures the throughput, latency and CPU cost of a call with closed-loop callers. */
import { readFileSync } from 'node:fs';
import { Histogram } from './histogram.ts';

export interface Rate {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** CPU time per operation, summed over the callers' process and all servers. */
  readonly cpuMicros: number;
}

export type Call = (caller: number) => Promise<unknown>;

/**
 * Counts the calls that complete within `durationMs`, then waits for those still in flight, which
 * count only toward the latencies. CPU time is that of `pids`.
 */
export async function rateOf(call: Call, callers: number, durationMs: number, pids: readonly number[]): Promise<Rate> {
  const latencies = new Histogram();
  let completed = 0;
  const [cpuBefore, fromMs] = [cpuMicrosOf(pids), performance.now()];
  const running = Array.from({ length: callers }, async (_, caller) => {
    for (let startedMs = performance.now(); startedMs < fromMs + durationMs; ) {
      await call(caller);
      const nowMs = performance.now();
      latencies.record(nowMs - startedMs);
      if (nowMs <= fromMs + durationMs) completed++;
      startedMs = nowMs;
    }
  });
  await Promise.all(running);
  return {
    perSecond: (completed * 1_000) / durationMs,
    p50Ms: latencies.percentileMs(0.5),
    p99Ms: latencies.percentileMs(0.99),
    cpuMicros: (cpuMicrosOf(pids) - cpuBefore) / latencies.count,
  };
}

/** Returns the CPU microseconds that these processes have used, at a resolution of 10 ms. */
export function cpuMicrosOf(pids: readonly number[]): number {
  const ticks = pids.map((pid) => {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ');
    return Number(fields[11]) + Number(fields[12]);
  });
  return ticks.reduce((sum, own) => sum + own, 0) * 10_000;
}
