import { expect, test } from 'vitest';
import { type Baseline, planOf } from './fault-kinds.ts';
import { settingsOf } from './options.ts';

test('crashes an embedded process at its requests and at the commits of services', () => {
  const settings = settingsOf({ embedded: true, run: async () => {} }, ['process-crash']);
  const eventTotals: Baseline['eventTotals'] = new Map([
    ['request', 10],
    ['commit', 10],
  ]);
  const baseline = { runMs: 1_000, eventTotals, hasWatchers: false };

  const faults = Array.from({ length: 20 }, (_, seed) => planOf(seed, settings, baseline)).flat();

  const triggers = faults.flatMap(({ type, clientTrigger }) => (type.name === 'app-crash' && clientTrigger) || []);
  expect(new Set(triggers)).toEqual(new Set(['request', 'commit']));
});
