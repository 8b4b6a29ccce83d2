import { type LogFields, type Logger, type Meter, type MetricSpec, silentLogger, silentMeter } from '@quorate/base';
import { Quota } from '@quorate/quota';
import { beforeEach, expect, test } from 'vitest';
import { kvdAdvice, type SpaceUsage, SpaceWatch } from './space-watch.ts';

const quota = new Quota({ limitBytes: 1_000, logger: silentLogger, meter: silentMeter });
const logger: Logger = {
  ...silentLogger,
  warn: (message: string, fields?: LogFields) => void said.push({ message, ...fields }),
};
const meter: Meter = {
  ...silentMeter,
  gauge: ({ name }: MetricSpec) => ({
    set: (value) => {
      if (name === 'quorate_quota_pressure') levels.push(value);
    },
  }),
};
let said: LogFields[];
let levels: number[];
beforeEach(() => {
  said = [];
  levels = [];
});

function facts(inUseBytes: number, revision: number, more: Partial<SpaceUsage> = {}): SpaceUsage {
  return { inUseBytes, revision, historyBytes: 50, isAlarmed: false, isFreeingSpace: false, ...more };
}

test('warns once per level with the command to run, and again after space was freed', () => {
  const watch = new SpaceWatch({ quota, logger, meter, advice: kvdAdvice, compactsOnNoSpace: false });
  let revision = 0;
  for (const bytes of [100, 799, 800, 850, 899, 900, 950, 1_000, 2_000, 100, 820])
    watch.check(facts(bytes, ++revision));
  expect(said.map(({ share }) => share)).toEqual(['80 %', '90 %', '100 %', '82 %']);
  expect(said[1]).toMatchObject({ run: 'kvctl compaction 6 --physical', inUseBytes: 900, quotaBytes: 1_000 });
  expect(levels).toEqual([0, 1, 2, 3, 0, 1]);
  expect(watch.report).toMatchObject({ pressure: 'high', inUseBytes: 820, run: 'kvctl compaction 11 --physical' });
  watch.check(facts(10, 12));
  expect(watch.report).toEqual({ pressure: 'none', inUseBytes: 10, quotaBytes: 1_000, run: '' });
});

test('includes alarm disarm in the command when an alarm is active', () => {
  const watch = new SpaceWatch({ quota, logger, meter, advice: kvdAdvice, compactsOnNoSpace: false });
  watch.check(facts(990, 7, { isAlarmed: true }));
  expect(watch.report.run).toBe('kvctl compaction 7 --physical && kvctl alarm disarm');
  expect(said[0]).toMatchObject({ run: watch.report.run });
  watch.check(facts(10, 8, { isAlarmed: true }));
  expect(watch.report.run).toBe('kvctl alarm disarm');
});

test('does not recommend compaction when live keys fill the store', () => {
  const watch = new SpaceWatch({ quota, logger, meter, advice: kvdAdvice, compactsOnNoSpace: false });
  watch.check(facts(990, 7, { historyBytes: 10, isAlarmed: true }));
  expect(watch.report.run).toBe('');
  expect(said).toMatchObject([
    {
      message: 'store is running out of space: defragment it, delete keys or raise --quota-backend-bytes',
      run: 'kvctl defrag --cluster',
    },
  ]);
});

test('warns about uncompacted history at 50% of the quota', () => {
  const watch = new SpaceWatch({ quota, logger, meter, advice: kvdAdvice, compactsOnNoSpace: false });
  watch.check(facts(499, 5, { historyBytes: 490 }));
  watch.check(facts(600, 6, { historyBytes: 290 }));
  expect(said).toEqual([]);
  watch.check(facts(600, 7, { historyBytes: 310 }));
  watch.check(facts(700, 8, { historyBytes: 410 }));
  expect(said).toEqual([
    expect.objectContaining({
      message: expect.stringMatching(/^most of the store is uncompacted history.*use --auto-compaction-on-nospace$/),
      run: 'kvctl compaction 7 --physical',
      share: '60 %',
    }),
  ]);
  watch.check(facts(800, 9, { historyBytes: 510 }));
  expect(said).toHaveLength(2);
});

test('with automatic compaction, warns only about the space used by live keys', () => {
  const advice = {
    compact: () => 'compact()',
    defragment: 'defragment()',
    disarm: 'disarm()',
    quota: 'quotaBytes',
    automatic: 'automatic',
  };
  const watch = new SpaceWatch({ quota, logger, meter, advice, compactsOnNoSpace: true });
  watch.check(facts(990, 5, { historyBytes: 900 }));
  expect(said).toEqual([]);
  expect(levels.at(-1)).toBe(2);
  watch.check(facts(990, 6, { historyBytes: 100, isFreeingSpace: true }));
  expect(said).toEqual([]);
  watch.check(facts(990, 6, { historyBytes: 100 }));
  expect(said).toEqual([
    expect.objectContaining({
      message: 'store is running out of space: defragment it, delete keys or raise quotaBytes',
    }),
  ]);
});
