/** Every kind of handle can run an erasure. `test/integration/erasure.test.ts` searches the files. */
import { expect, onTestFinished, test } from 'vitest';
import { handleKinds, openHandle } from '../testing/handles.ts';

test.for(handleKinds)('%s: an erasure reports its steps, and leaves only the current data', async (kind) => {
  const { db, dispose } = await openHandle(kind);
  onTestFinished(dispose);
  await db.text.put('kept', 'value');
  await db.text.put('deleted', 'value');
  const { revision } = (await db.kv.delete('deleted')).header;
  const steps: string[] = [];
  await db.eraseHistory({ onProgress: ({ step }) => void steps.push(step) });
  expect(steps).toEqual(['check', 'compact', 'rewrite', 'check']);
  await expect(db.kv.get('deleted', { revision })).rejects.toMatchObject({ code: 'compacted' });
  expect(await db.text.map('')).toEqual(new Map([['kept', 'value']]));
});
