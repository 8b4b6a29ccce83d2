/** Tests that `check consistency` can trace each value to one call. */
import { SeededRandom } from '@quorate/base';
import { History } from '@quorate/checker';
import type { CallOptions, Client } from '@quorate/client';
import { systemClock } from '@quorate/client/internal';
import { expect, test } from 'vitest';
import { KvWorkload } from './kv-workload.ts';

test('each attempt of the final write has its own value', async () => {
  const values: string[] = [];
  const put = async (_key: Buffer, value: string, _options: object, { endpoint }: CallOptions): Promise<unknown> => {
    values.push(value);
    if (endpoint !== 'up') throw new Error('no response');
    return { header: { revision: 2 } };
  };
  const context = {
    clock: systemClock,
    random: new SeededRandom(1),
    endpoints: ['down', 'also down', 'up', 'unused'],
    open: () => ({ kv: { put } }) as unknown as Client,
    call: {},
    prefix: '/',
    stepDelayMs: 1,
  };
  await new KvWorkload(context, { history: new History(), count: 1 }).callLast();
  expect(values).toEqual(['0.0', '0.1', '0.2']);
});
