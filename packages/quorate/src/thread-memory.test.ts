import { type Logger, silentLogger } from '@quorate/base';
import { warnOfThreadMemory } from '@quorate/runtime';
import { expect, test, vi } from 'vitest';
import { nodePlatform } from './node-platform.ts';
import { openOn } from './open.ts';
import type { Platform } from './replicas/platform.ts';

test.for([
  { thread: true, limitBytes: 256_000_000, warnings: 1 },
  { thread: true, limitBytes: 288_000_000, warnings: 0 },
  { thread: false, limitBytes: 256_000_000, warnings: 0 },
])(
  'warns $warnings times with thread: $thread and a limit of $limitBytes',
  async ({ thread, limitBytes, warnings }) => {
    const warn = vi.fn();
    const stopped = new Error('stopped before the storage is opened');
    const platform: Platform = {
      ...nodePlatform,
      checkThreadMemory: (logger) => warnOfThreadMemory(logger, limitBytes),
      prepareThread: () => vi.fn(),
      openStorage: () => Promise.reject(stopped),
    };
    const logger: Logger = { ...silentLogger, warn, with: () => logger };
    await expect(openOn(platform, { dataDir: 'unused', thread, logger })).rejects.toBe(stopped);
    expect(warn.mock.calls).toEqual(
      Array(warnings).fill([expect.stringContaining('too low'), expect.objectContaining({ limitBytes })]),
    );
  },
);
