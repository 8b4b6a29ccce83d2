import type { Meter } from '@quorate/base';
import { expect, test } from 'vitest';
import { runSeed } from '../swarm/run-seed.ts';
import { SimProcess } from './process.ts';
import type { SimCluster } from './sim-cluster.ts';

/** Runs a short seed in which `act` is called after 100 ms. */
function seedWith(act: (cluster: SimCluster) => unknown): Promise<unknown> {
  const onCluster = (cluster: SimCluster): void => void cluster.scheduler.after(100, () => act(cluster));
  return runSeed({ seed: 1, kind: 'core', workload: 'kv', only: [], onCluster });
}

test.each([{ error: 'TypeError: x is not a function' }, { waitMs: Number.NaN }, { reason: 'member undefined left' }])(
  'fails a seed that logs %o',
  async (fields) => {
    const seed = seedWith(({ output }) => output.logger.with({}).debug('retrying', fields));
    await expect(seed).rejects.toThrow('the product reported a bug: retrying');
  },
);

test('accepts an injected error and a missing field', async () => {
  const fields = { error: 'no space left on device', stack: undefined };
  await expect(seedWith(({ output }) => output.logger.error('handler failed', fields))).resolves.toBeDefined();
});

const spec = { name: 'quorate_things', help: 'Things.' };

test.each<[string, (meter: Meter) => unknown]>([
  ['lacks its name or its help', (meter) => meter.gauge({ ...spec, help: '' })],
  ['got the value -1', (meter) => meter.counter(spec).add(-1)],
  ['got the value NaN', (meter) => meter.observedGauge(spec, () => Number.NaN)],
])('fails a seed with a metric that %s', async (violation, use) => {
  const seed = seedWith(({ output, scheduler }) => use(output.meterOf(new SimProcess(scheduler))));
  await expect(seed).rejects.toThrow(`the metric quorate_things ${violation}`);
});
