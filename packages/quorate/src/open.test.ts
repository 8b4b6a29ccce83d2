/** Tests the order of the steps of `open`. */
import { setImmediate } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { nodePlatform } from './node-platform.ts';
import { openOn } from './open.ts';
import type { Platform } from './replicas/platform.ts';

test('timeoutMs starts after the modules have loaded', async () => {
  const after = vi.spyOn(nodePlatform.clock, 'after');
  onTestFinished(() => after.mockRestore());
  const delays = (): number[] => after.mock.calls.map(([delayMs]) => delayMs);
  const platform: Platform = {
    ...nodePlatform,
    loadReplica: async () => {
      await setImmediate();
      const whileLoading = delays();
      return () => Promise.reject({ whileLoading, atStart: delays() });
    },
  };
  const outcome = openOn(platform, { inMemory: true, timeoutMs: 100 });
  await expect(outcome).rejects.toEqual({ whileLoading: [], atStart: [100] });
});
