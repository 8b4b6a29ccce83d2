/** The typed API behaves like a sorted map on every kind of handle. */
import { scaled } from '@quorate/base/testing';
import { onTestFinished, test } from 'vitest';
import { handleKinds, openHandle } from '../testing/handles.ts';
import { addPrefixReader, checkValuesModel, modelTxnOps } from '../testing/values-model.ts';

test.for(handleKinds)('%s', async (kind) => {
  const { db, dispose } = await openHandle(kind, { maxTxnOps: modelTxnOps });
  onTestFinished(dispose);
  await checkValuesModel(db, scaled(kind === 'plain' ? 50 : 6));
});

test('a user who may read only one prefix', async () => {
  const { member, dispose } = await openHandle('Client', { maxTxnOps: modelTxnOps });
  onTestFinished(dispose);
  const reader = await addPrefixReader(member.auth, `127.0.0.1:${member.clientPorts[0]}`);
  onTestFinished(() => reader.close());
  await checkValuesModel(member, scaled(15), reader);
});
