import {
  DeleteRangeRequest,
  type Entry,
  EntryType,
  InternalRaftRequest,
  PutRequest,
  RangeRequest,
  RequestHeader,
  RequestOp,
  TxnRequest,
} from '@quorate/proto';
import { expect, test } from 'vitest';
import { keysText, slowestText } from './request-text.ts';

const entry = (request: Partial<InternalRaftRequest>): Entry => ({
  index: 1,
  term: 1,
  type: EntryType.ENTRY_NORMAL,
  data: InternalRaftRequest.encode(InternalRaftRequest.create(request)),
});
const put = PutRequest.create({ key: Buffer.from('a'), value: Buffer.alloc(1_000) });
const txn = TxnRequest.create({ success: [RequestOp.create({ requestPut: put })] });
const keys = { key: Buffer.from('r/'), rangeEnd: Buffer.from('r0') };

test('describes the request in a batch that was probably slowest', () => {
  const small = entry({ put: PutRequest.create({ key: Buffer.from('b') }) });
  expect(slowestText([small, entry({ put }), small])).toEqual({ request: 'put', key: 'a', valueBytes: 1_000 });
  expect(slowestText([entry({ put }), entry({ deleteRange: DeleteRangeRequest.create(keys) })])).toEqual({
    request: 'delete',
    key: 'r/',
    rangeEnd: 'r0',
  });
  const header = RequestHeader.create({ username: 'ann' });
  const ended = { request: 'lease revoke', lease: 7n, user: 'ann' };
  expect(slowestText([entry({ header, leaseRevoke: { id: 7n } })])).toEqual(ended);
  expect(slowestText([entry({ range: RangeRequest.create(keys) })])).toEqual({
    request: 'range',
    key: 'r/',
    rangeEnd: 'r0',
  });
  expect(slowestText([entry({ txn })])).toMatchObject({ request: 'transaction', operations: 1, key: 'a' });
  expect(slowestText([{ ...small, data: Buffer.alloc(0) }])).toEqual({});
});

test('truncates a long key', () => {
  const text = keysText({ key: Buffer.alloc(5_000, 'x'), rangeEnd: Buffer.alloc(0) });
  expect(text).toEqual({ key: `${'x'.repeat(100)}… (5000 bytes)` });
});
