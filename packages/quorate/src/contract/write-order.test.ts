/** Writes keep their order near the quota on every kind of handle. */
import { expect, onTestFinished, test } from 'vitest';
import { handleKinds, openHandle } from '../testing/handles.ts';

test.for(handleKinds)('%s: a small put does not overtake a large one that waits for a compaction', async (kind) => {
  const { db, dispose } = await openHandle(kind, { quotaBackendBytes: 1_200_000 });
  onTestFinished(dispose);
  for (let round = 0; round < 8; round++) {
    await Promise.all([db.text.put('document', 'x'.repeat(400_000)), db.text.put('document', 'final')]);
    expect((await db.text.get('document'))?.length).toBe('final'.length);
  }
});
