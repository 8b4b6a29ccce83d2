/** The order of a handle's writes, among themselves and relative to its followed maps. */
import { expect, onTestFinished, test } from 'vitest';
import { handleKinds, openHandle } from '../testing/handles.ts';

test.for(handleKinds)('%s: writes keep their order, even if one waits for a compaction', async (kind) => {
  const { db, dispose } = await openHandle(kind, { quotaBackendBytes: 1_200_000 });
  onTestFinished(dispose);
  for (let round = 0; round < 8; round++) {
    await Promise.all([db.text.put('document', 'x'.repeat(400_000)), db.text.put('document', 'final')]);
    expect((await db.text.get('document'))?.length).toBe('final'.length);
  }
  for (let round = 0; round < 8; round++) {
    const calls = [db.text.put('p/1', 'x'.repeat(400_000)), db.text.deletePrefix('p/'), db.text.put('p/2', '')];
    await Promise.all(calls);
    expect((await db.text.getMany(['p/1', 'p/2'])).map((value) => value?.length)).toEqual([undefined, 0]);
  }
});

// A thread or a socket delivers responses and events in batches, so other handles need `sync`.
test.for(['plain', 'shared owner', 'fleet replica with a seat'] as const)(
  '%s: a followed map has a value once its put or create resolves',
  async (kind) => {
    const { db, dispose } = await openHandle(kind);
    onTestFinished(dispose);
    for (const { text } of [db, db.namespace('app/')]) {
      const writes = {
        plain: (key: string) => text.put(key, 'v'),
        conditional: (key: string) => text.put(key, 'v', { ifRevision: 0 }),
        expiring: (key: string) => text.put(key, 'v', { ttl: 60 }),
        created: (key: string) => text.create(key, 'v'),
      };
      const map = await text.follow('k/');
      await text.put('k/subscribed', '');
      await map.sync();
      for (const [name, write] of Object.entries(writes)) {
        await write(`k/${name}`);
        expect(map.get(`k/${name}`), name).toBe('v');
      }
      map.close();
    }
  },
);
