/**
 * Runs a parser on generated inputs under a cap on CPU time and memory. The caps count what the
 * process uses, not elapsed time, so other load on the machine does not fail a test.
 */
import { createContext, Script } from 'node:vm';
import fc, { type Arbitrary } from 'fast-check';
import { scaled, testScale, testSeed } from './seed-and-scale.ts';

/** Limits per input. A parser that trusts a length or count in its input far exceeds them. */
const cpuMsMax = 2_000;
const memoryBytesMax = 128 * 1024 * 1024;
/** Interrupts a synchronous endless loop, which the test runner's timeout cannot do. */
const hangTimeoutMs = 30_000;

/** Test options for a test that calls {@link fuzz}: the timeout grows with the number of runs. */
export const fuzzing: { readonly timeout: number } = {
  timeout: Math.min(120_000 * Math.max(1, testScale), 2 ** 31 - 1),
};

/**
 * Calls `check` with `runs` inputs, and rejects with a minimal input for which it throws or exceeds
 * a cap. `QUORATE_SCALE` multiplies `runs`, and `QUORATE_SEED` selects other inputs.
 */
export async function fuzz<T>(inputs: Arbitrary<T>, runs: number, check: (input: T) => unknown): Promise<void> {
  const script = new Script('run()');
  const context = createContext();
  const property = fc.asyncProperty(inputs, async (input) => {
    const before = usage();
    context['run'] = () => check(input);
    await script.runInContext(context, { timeout: hangTimeoutMs, displayErrors: false });
    const after = usage();
    const cpuMs = after.cpuMs - before.cpuMs;
    if (cpuMs > cpuMsMax) throw new Error(`one input took ${Math.round(cpuMs)} ms of CPU time`);
    // Allocated bytes miss collected garbage, and peak RSS misses untouched pages, so check both.
    const bytes = Math.max(after.allocatedBytes - before.allocatedBytes, after.peakBytes - before.peakBytes);
    if (bytes > memoryBytesMax) throw new Error(`one input took ${bytes} bytes of memory`);
  });
  await fc.assert(property, { numRuns: scaled(runs), seed: testSeed() });
}

function usage(): { readonly cpuMs: number; readonly allocatedBytes: number; readonly peakBytes: number } {
  const { userCPUTime, maxRSS } = process.resourceUsage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return { cpuMs: userCPUTime / 1000, allocatedBytes: heapUsed + arrayBuffers, peakBytes: maxRSS * 1024 };
}
