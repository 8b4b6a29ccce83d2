/** A thread that reports the CPU time of its process, even while the main thread is in a loop. */
import { reportProgress } from './progress.ts';

setInterval(() => {
  try {
    reportProgress();
  } catch {
    // The runner has exited, so nothing else would stop this process.
    process.kill(process.pid, 'SIGKILL');
  }
}, 200);
