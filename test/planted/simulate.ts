/**
 * Runs the random simulator on the seeds [first, first + count) until one fails. The runner bundles
 * this program from the sources, once for each bug.
 */
import { Worker } from 'node:worker_threads';
import { runSeed } from '@quorate/sim';
import { reportProgress } from './progress.ts';

const [first = 0, count = 0] = process.argv.slice(2).map(Number);
new Worker(new URL('cpu-meter.mjs', import.meta.url)).unref();
try {
  for (let seed = first; seed < first + count; seed++) {
    reportProgress({ seed });
    await runSeed({ seed });
  }
  reportProgress();
} catch (error) {
  reportProgress({ violation: (error instanceof Error ? error.message : String(error)).split('\n')[0]! });
}
process.exit(0);
