/** The Lock service must not leave a lock held by a caller that has disconnected. */

import { ManualClock } from '@quorate/base/testing';
import type { Caller } from '@quorate/client/internal';
import { kvService, ResponseHeader, type TxnRequest, TxnResponse } from '@quorate/proto';
import type { ServerCall } from '@quorate/rpc';
import { expect, test } from 'vitest';
import { LockServer } from './lock-server.ts';
import { RecipeClient } from './recipe-client.ts';

test('releases a lock that is acquired just as the call is canceled', async () => {
  const onCancel: (() => void)[] = [];
  const call = { onCancel: (fn: () => void) => void onCancel.push(fn) } as unknown as ServerCall;
  const asked: TxnRequest[] = [];
  const caller = {
    clock: new ManualClock(),
    endpoints: [],
    unary: async (method: unknown, request: TxnRequest) => {
      if (method !== kvService.methods.txn) throw new Error('no such lease');
      asked.push(request);
      for (const fn of onCancel) fn();
      return TxnResponse.create({ succeeded: true, header: ResponseHeader.create({ revision: 5 }) });
    },
  } as unknown as Caller;
  await new LockServer(new RecipeClient(caller)).lock({ name: Buffer.from('jobs'), lease: 7n }, call);
  expect(asked.map(({ success }) => success.map((op) => op.requestDeleteRange?.key.toString()))).toEqual([
    [undefined, undefined],
    ['jobs/7'],
  ]);
  expect(asked[1]!.compare[0]!.createRevision).toBe(5);
});
