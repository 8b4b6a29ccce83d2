import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { limitThreadGarbage } from './thread-garbage.ts';

/** Returns the most garbage in MB while a thread with 30 MB of live buffers drops 1 MB every 25 ms. */
async function peakGarbage(limitBytes: number, objectBytes: number): Promise<number> {
  const clock = new ManualClock();
  let garbageBytes = 0;
  let peakBytes = 0;
  const heap = {
    sample: () => ({ objectBytes, bufferBytes: 30e6 + garbageBytes }),
    collect: async () => {
      garbageBytes = 0;
    },
  };
  limitThreadGarbage(limitBytes, heap, clock);
  for (let i = 0; i < 100; i++) {
    garbageBytes += 1e6;
    peakBytes = Math.max(peakBytes, garbageBytes);
    await clock.run(25);
  }
  return peakBytes / 1e6;
}

test.for([
  { name: 'collects beyond 1/16 of the limit', limitBytes: 256e6, objectBytes: 20e6, peak: 17 },
  { name: 'collects a large heap less often', limitBytes: 256e6, objectBytes: 80e6, peak: 41 },
  { name: 'leaves a large limit to V8', limitBytes: 1_100e6, objectBytes: 20e6, peak: 100 },
])('$name', async ({ limitBytes, objectBytes, peak }) => {
  expect(await peakGarbage(limitBytes, objectBytes)).toBe(peak);
});
