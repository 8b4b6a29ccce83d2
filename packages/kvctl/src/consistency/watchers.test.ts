/** Tests which watches of `check consistency` must reach the final revision. */
import { SeededRandom } from '@quorate/base';
import type { Client } from '@quorate/client';
import { systemClock } from '@quorate/client/internal';
import { expect, test } from 'vitest';
import type { CheckContext } from './context.ts';
import { Watchers } from './watchers.ts';

/**
 * A member whose watches get no events. Reads succeed or fail as listed, and succeed after that.
 */
function silentClient(isResponsive: boolean[]): Client {
  const get = async (): Promise<unknown> => {
    if (isResponsive.shift() === false) throw new Error('no response');
    return { header: { revision: 9 } };
  };
  async function* watch(_key: Buffer, { signal }: { readonly signal: AbortSignal }): AsyncGenerator<never> {
    await new Promise((_resolve, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
  }
  return { kv: { get }, watch } as unknown as Client;
}

function contextWith(isResponsive: boolean[]): CheckContext {
  return {
    clock: systemClock,
    random: new SeededRandom(1),
    endpoints: ['m'],
    open: () => silentClient(isResponsive),
    call: {},
    prefix: '/',
    stepDelayMs: 1,
  };
}

test('exempts the watch on a member that is unreachable at the end', async () => {
  const watchers = new Watchers(contextWith([false]), { firstRevision: 2, shortMs: 60_000 });
  const long = watchers.logs[0]!;
  expect(await watchers.finish(9)).toContain(long);
});

test('exempts watches that started during the final wait', async () => {
  const watchers = new Watchers(contextWith([true, true, false]), { firstRevision: 2, shortMs: 1 });
  const before = watchers.logs.length;
  const late = await watchers.finish(9);
  expect(watchers.logs.length).toBeGreaterThan(before);
  expect(late).toEqual(new Set(watchers.logs));
});
