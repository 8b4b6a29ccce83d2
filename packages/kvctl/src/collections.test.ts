import { kvService } from '@quorate/proto';
import { expect, test } from 'vitest';
import { FakeCluster } from './testing/fake-io.ts';

const { put, deleteRange, txn } = kvService.methods;

test.each([
  ['put app/a 1', put],
  ['put collection/users 1', put],
  ['put collection/users/notes 1', put],
  ['del app/a', deleteRange],
  ['del --prefix collection/', deleteRange],
  ['del --prefix tenant/collection/users/', deleteRange],
  ['del --from-key a', deleteRange],
  ['del --range a collection/users/', deleteRange],
])('"%s" cannot corrupt an index, and sends only its own request', async (line, method) => {
  const { code, requests } = await new FakeCluster().respond(put, {}).respond(deleteRange, {}).run(line);
  expect([code, ...requests.map(({ path }) => path)]).toEqual([0, method.path]);
});

test('sends a transaction on unrelated keys as it is', async () => {
  const { requests } = await new FakeCluster().respond(txn, {}).run('txn', { stdin: '\nput a 1\n\ndel b\n\n' });
  expect(requests.map(({ request }) => txn.request.decode(request))).toMatchObject([
    {
      compare: [],
      success: [{ requestPut: { key: Buffer.from('a') } }],
      failure: [{ requestDeleteRange: { key: Buffer.from('b') } }],
    },
  ]);
});
