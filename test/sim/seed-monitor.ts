/**
 * Names the seed during which the process hangs or dies. An infinite loop blocks the simulator's own
 * checks, so this module also runs as a worker thread that watches the CPU time. A process that runs
 * out of memory cannot print anything, so it runs as a child process too, which sees its input close.
 */
import { spawn } from 'node:child_process';
import { writeSync } from 'node:fs';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { cpuSeconds } from '../support/cpu-time.ts';

const path = fileURLToPath(import.meta.url);

/**
 * Returns a function that announces the seed that starts now, or undefined if none is running.
 * A seed that exceeds `cpuSecondsMax` kills the process.
 */
export function startSeedMonitor(cpuSecondsMax: number): (seed: string | undefined) => void {
  const reporter = spawn(process.execPath, [path], { stdio: ['pipe', 'inherit', 'inherit'] });
  reporter.unref();
  // The search can continue without its reporter.
  (reporter.stdin as Socket).unref().on('error', () => {});
  const watchdog = new Worker(path, { workerData: { cpuSecondsMax, reporterPid: reporter.pid } });
  watchdog.unref();
  return (seed) => {
    reporter.stdin.write(`${seed ?? ''}\n`);
    watchdog.postMessage(seed);
  };
}

function reportHang({ cpuSecondsMax, reporterPid }: { cpuSecondsMax: number; reporterPid: number }): void {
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
    try {
      // The reporter would name the seed a second time.
      process.kill(reporterPid, 'SIGKILL');
    } finally {
      process.kill(process.pid, 'SIGKILL');
    }
  }, 200);
}

async function reportCrash(): Promise<void> {
  let seed = '';
  for await (const line of createInterface(process.stdin)) seed = line;
  if (seed !== '') console.log(`seed ${seed} failed: the process crashed or was killed`);
}

if (!isMainThread) reportHang(workerData);
else if (process.argv[1] === path) await reportCrash();
