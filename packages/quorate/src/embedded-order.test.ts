/** The order in which an embedded member completes calls, on which unit tests rely, with and without direct reads. */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { open, type ValueSpace } from './index.ts';
import { untilHit, withClientPort } from './testing/cache-hits.ts';
import { type OpenHandle, openHandle } from './testing/handles.ts';

describe.each([
  ['without a namespace', '', undefined],
  ['in a namespace', 'app/', undefined],
  ['with cached keys', 'app/', 'plain'],
  ['with cached keys and a thread', 'app/', 'thread'],
  ['with cached keys in an attached process', 'app/', 'shared non-owner'],
] as const)('%s', (_, prefix, cachingKind) => {
  let caching: OpenHandle | undefined;
  let spaceCount = 0;
  beforeAll(async () => {
    caching = cachingKind && (await openHandle(cachingKind, {}, withClientPort));
    return () => caching?.dispose();
  });

  async function openSpace(): Promise<ValueSpace> {
    if (caching !== undefined) return caching.db.namespace(`${spaceCount++}/${prefix}`);
    const db = await open({ inMemory: true });
    onTestFinished(() => db.close());
    return prefix === '' ? db : db.namespace(prefix);
  }

  /** Reads a key until it is a hit, in the cases with cached keys. */
  async function warm(text: ValueSpace['text'], key: string): Promise<void> {
    if (caching !== undefined) await untilHit(caching.member, () => text.get(key));
  }

  // A thread or a socket delivers responses and events in batches, so this order does not hold with one.
  if (cachingKind === undefined || cachingKind === 'plain') {
    test('a read does not return an old value after an overlapping write has resolved', async () => {
      const { kv, text } = await openSpace();
      await warm(text, 'k');
      let written = 0;
      let staleReads = 0;
      const read = async (pausePeriod: number): Promise<void> => {
        for (let i = 0; written < 40; i++) {
          if (Number(await text.get('k')) < written) staleReads++;
          if (i % pausePeriod === 0) await nextIteration();
        }
      };
      const write = async (): Promise<void> => {
        while (written < 40) {
          await kv.put('k', String(written + 1));
          written++;
        }
      };
      await Promise.all([write(), ...[1, 2, 3].map(read)]);
      expect(staleReads).toBe(0);
    });
  }

  test.each(['k', 'other'])('a read of %s resolves after the watch events of earlier writes', async (key) => {
    const { kv, text } = await openSpace();
    const stop = new AbortController();
    let events = 0;
    const count = async (): Promise<void> => {
      for await (const _ of text.watch('k', { startRevision: 1, signal: stop.signal })) events++;
    };
    const counting = count().catch(() => {});
    await kv.put('k', 'first');
    await expect.poll(() => events).toBe(1);
    await warm(text, key);
    for (let written = 2; written <= 5; written++) {
      await kv.put('k', 'next');
      await text.get(key);
      expect(events).toBe(written);
    }
    stop.abort();
    await counting;
  });

  test.each(['k', 'k2'])(
    'a read resolves before a later write, also while an event of %s is on its way',
    async (key) => {
      const { text } = await openSpace();
      const map = await text.follow('k');
      await text.put('k', 'subscribed');
      await expect.poll(() => map.get('k')).toBe('subscribed');
      const order: string[] = [];
      await text.put('k', 'old');
      await warm(text, 'k');
      await text.put(key, 'old');
      await Promise.all([
        text.put('other', 'v'),
        text.get('k').then((value) => order.push(`get ${value}`)),
        text.put('k', 'new').then(() => order.push('put new')),
      ]);
      expect(order).toEqual(['get old', 'put new']);
      map.close();
    },
  );

  test('a read rejects if it is aborted right after the call', async () => {
    const { text } = await openSpace();
    await text.put('k', 'v');
    await warm(text, 'k');
    const controller = new AbortController();
    const reading = text.get('k', { signal: controller.signal });
    controller.abort('superseded');
    await expect(reading).rejects.toBe('superseded');
  });

  test('reads that yield to the event loop do not see a later write', async () => {
    const { text } = await openSpace();
    await text.put('k', 'v');
    await warm(text, 'k');
    await nextIteration();
    await nextIteration();
    const scheduling = text.put('other', 'v');
    const reads = Array.from({ length: 300 }, () => text.get('k'));
    await Promise.all([scheduling, text.delete('k')]);
    expect(new Set(await Promise.all(reads))).toEqual(new Set(['v']));
  });
});
