import { expect, test } from 'vitest';
import { type LegacyHistoryOptions, LegacyHistoryWarning } from './legacy-history.ts';

test.each([
  ['an old store during its upgrade', { clusterVersion: '3.6.0' }, /^store from a release before 0.5.0 /],
  ['an old store after its upgrade', {}, /^$/],
  ['a marked cluster that is probably new', { isNewCluster: true }, /by mistake .* set tuning.autoCompaction/],
  ['a marked store that will be repaired', { isNewCluster: true, count: 1 }, /^$/],
  ['a new cluster', { isNewCluster: true, hasLegacyHistory: false }, /^$/],
])('warns only if the application has a choice to make: %s', (_name, fields, expected) => {
  const marked = { clusterVersion: '3.7.0', hasLegacyHistory: true, isNewCluster: false, count: 3 };
  const warnings: string[] = [];
  const warning = new LegacyHistoryWarning({
    config: { keepsLegacyHistory: true },
    runtime: { logger: { warn: (message: string) => warnings.push(message) } },
    live: { isServing: true, state: { members: { ...marked, removedIds: () => [], ...fields } } },
  } as unknown as LegacyHistoryOptions);
  warning.check();
  warning.check();
  expect(warnings.length).toBeLessThan(2);
  expect(warnings.join()).toMatch(expected);
});
