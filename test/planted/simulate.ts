/**
 * Runs the random simulator on the seeds [first, first + count) until one fails. The runner bundles
 * this program from the sources, once for each bug.
 */
import { Worker } from 'node:worker_threads';
import { SimulatedCrash } from '@quorate/base';
import { runSeed, SeedFailure, type SimCluster } from '@quorate/sim';
import { tuneSimulatorHeap } from '../support/simulator/simulator-heap.ts';
import { reportProgress } from './progress.ts';

const [first = 0, count = 0] = process.argv.slice(2).map(Number);
const localReads = process.argv.includes('--local-reads');
tuneSimulatorHeap();
// Faults cause thousands of errors, whose stacks nothing reads.
Error.stackTraceLimit = 0;
new Worker(new URL('cpu-meter.mjs', import.meta.url)).unref();
let current: SimCluster | undefined;
// An unhandled rejection would crash a real member, so it fails the seed.
process.on('unhandledRejection', (error) => {
  if (!(error instanceof SimulatedCrash)) current?.scheduler.fail(error);
});
try {
  for (let seed = first; seed < first + count; seed++) {
    reportProgress({ seed });
    await runSeed({ seed, localReads, onCluster: (cluster) => (current = cluster) });
  }
  reportProgress();
} catch (error) {
  if (!(error instanceof SeedFailure)) throw error;
  reportProgress({ violation: error.violation.split('\n')[0]! });
}
process.exit(0);
