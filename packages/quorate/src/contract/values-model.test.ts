/** The typed API behaves like a sorted map on every kind of handle. */
import { scaled } from '@quorate/base/testing';
import { addPrefixReader, checkValuesModel, modelTxnOps } from '@quorate/client/testing';
import { expect, onTestFinished, test } from 'vitest';
import { Client } from '../index.ts';
import { handleKinds, openHandle } from '../testing/handles.ts';

test.for(handleKinds)('%s', async (kind) => {
  const { db, dispose } = await openHandle(kind, { maxTxnOps: modelTxnOps });
  onTestFinished(dispose);
  await checkValuesModel(db, scaled(kind === 'plain' ? 50 : 6));
});

test('getMany and a descending map exceed the size limits of one call', async () => {
  const { member, dispose } = await openHandle('Client', { maxRequestBytes: 20_000 });
  onTestFinished(dispose);
  const limits = { requestBytesMax: 20_000, responseBytesMax: 30_000 };
  const client = new Client({ endpoints: [`127.0.0.1:${member.clientPorts[0]}`], ...limits });
  onTestFinished(() => client.close());
  const entries = new Map([...'hgfedcba'].map((letter) => [letter.repeat(3_000), letter.repeat(10_000)]));
  await member.text.putAll(entries);
  expect(await client.text.getMany(entries.keys())).toEqual([...entries.values()]);
  expect([...(await client.text.map('', { reverse: true }))]).toEqual([...entries]);
});

test('a user who may read only one prefix', async () => {
  const { member, dispose } = await openHandle('Client', { maxTxnOps: modelTxnOps });
  onTestFinished(dispose);
  const reader = new Client({
    endpoints: [`127.0.0.1:${member.clientPorts[0]}`],
    username: 'reader',
    password: 'secret',
  });
  onTestFinished(() => reader.close());
  await addPrefixReader(member, reader);
  await checkValuesModel(member, scaled(15), reader);
});
