/**
 * Fails a seed that never returns. An infinite loop blocks the simulator's own checks, so this
 * module also runs as a worker thread that watches the process's CPU time.
 */
import { writeSync } from 'node:fs';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { cpuSeconds } from '../support/cpu-time.ts';

/**
 * Returns a function that announces the seed that starts now, or undefined to suspend the limit.
 * When one seed exceeds `cpuSecondsMax`, the watchdog prints it and kills the process.
 */
export function startHangWatchdog(cpuSecondsMax: number): (seed: string | undefined) => void {
  const worker = new Worker(new URL(import.meta.url), { workerData: cpuSecondsMax });
  worker.unref();
  return (seed) => worker.postMessage(seed);
}

function watch(cpuSecondsMax: number): void {
  let seed: string | undefined;
  let startedSeconds = 0;
  parentPort!.on('message', (next: string | undefined) => {
    seed = next;
    startedSeconds = cpuSeconds();
  });
  setInterval(() => {
    if (seed === undefined || cpuSeconds() - startedSeconds <= cpuSecondsMax) return;
    // console.log would pass through the blocked main thread.
    writeSync(1, `seed ${seed} failed: it did not finish within ${cpuSecondsMax} s of CPU time\n`);
    process.kill(process.pid, 'SIGKILL');
  }, 200);
}

if (!isMainThread) watch(workerData);
