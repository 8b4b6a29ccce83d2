/** Writes keep their order near the quota on every kind of handle. */
import { expect, onTestFinished, test } from 'vitest';
import { handleKinds, openHandle } from '../testing/handles.ts';

test.for(handleKinds)('%s: writes keep their order, even if one waits for a compaction', async (kind) => {
  const { db, dispose } = await openHandle(kind, { quotaBackendBytes: 1_200_000 });
  onTestFinished(dispose);
  // Near the quota, a delete may overtake a put, so this comes first.
  const calls = [db.text.put('p/1', ''), db.text.deletePrefix('p/'), db.text.put('p/2', '')];
  expect([(await Promise.all(calls))[1], await db.text.getMany(['p/1', 'p/2'])]).toEqual([1, [undefined, '']]);
  for (let round = 0; round < 8; round++) {
    await Promise.all([db.text.put('document', 'x'.repeat(400_000)), db.text.put('document', 'final')]);
    expect((await db.text.get('document'))?.length).toBe('final'.length);
  }
});
