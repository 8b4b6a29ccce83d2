import { silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test, vi } from 'vitest';
import { HistoryCompactor, type HistoryCompactorOptions } from './history-compactor.ts';

test.each([
  ['clustered', 'disk', 50, false],
  ['clustered', 'disk', 200, false],
  ['clustered', 'disk', 400, true],
  ['clustered', 'quota', 50, true],
  ['standalone', 'disk', 50, false],
  ['standalone', 'disk', 100, true],
] as const)(
  'a %s member that is 300 bytes short of %s and has %i bytes of history compacts: %s',
  (embedded, shortage, historyBytes, compacts) => {
    const propose = vi.fn();
    const yieldToCompaction = vi.fn();
    const store = {
      historyBytes,
      historyCount: 10,
      compactRevision: 1,
      currentRevision: 20,
      revisionOfHistory: () => 10,
      expediteCompaction: () => {},
    };
    const compactor = new HistoryCompactor({
      config: { embedded, compactOnNoSpace: true },
      runtime: { clock: new ManualClock(), logger: silentLogger },
      live: { isServing: true, yieldToCompaction, state: { store, backend: { sizeInUseBytes: () => 1_300 } } },
      quota: { limitBytes: 1_000 },
      propose,
    } as unknown as HistoryCompactorOptions);
    expect([compactor.freeSpace(shortage), propose.mock.calls.length]).toEqual([compacts, Number(compacts)]);
    expect(yieldToCompaction).toHaveBeenCalledTimes(Number(compacts));
  },
);
