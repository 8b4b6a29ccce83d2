/**
 * Runs the random simulator on the `Seeds` in its argument until one fails. The runner bundles this
 * program from the sources, once for each bug.
 */
import { Worker } from 'node:worker_threads';
import { SeedRunner } from '../../sim/seed-runner.ts';
import { reportProgress } from './progress.ts';
import type { Seeds } from './simulator-process.ts';

const { first, count, localReads, weights } = JSON.parse(process.argv[2]!) as Seeds;
// Faults cause thousands of errors, whose stacks nothing reads.
Error.stackTraceLimit = 0;
// The meter starts first, because a bug can cause an infinite loop while the modules load.
new Worker(new URL('cpu-meter.mjs', import.meta.url)).unref();
const runner = new SeedRunner(await import('@quorate/sim'), first, { localReads });
for (let seed = first; seed < first + count; seed++) {
  const target = runner.shares.next(weights);
  reportProgress({ seed, target });
  const result = await runner.run(seed, target);
  if (result instanceof Error) {
    reportProgress({ violation: result.violation.split('\n')[0]! });
    break;
  }
}
reportProgress();
process.exit(0);
