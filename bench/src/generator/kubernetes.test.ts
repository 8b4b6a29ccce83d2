import {
  KeyValue,
  RangeRequest,
  RangeResponse,
  ResponseHeader,
  ResponseOp,
  TxnRequest,
  TxnResponse,
} from '@quorate/proto';
import { expect, test } from 'vitest';
import { ObjectLifecycle, Pages } from './kubernetes.ts';

const header = (revision: number): ResponseHeader => ResponseHeader.create({ revision });

test('creates an object, updates it four times and deletes it, comparing its revision each time', () => {
  const lifecycle = new ObjectLifecycle((generation) => ({
    key: Buffer.from(`object-${generation}`),
    value: Buffer.from('v'),
  }));
  const sent: string[] = [];
  for (let revision = 11; revision <= 17; revision++) {
    const { compare, success } = TxnRequest.decode(lifecycle.next());
    const isPut = success[0]!.requestPut !== undefined;
    sent.push(`${compare[0]!.key} at ${compare[0]!.modRevision}: ${isPut ? 'put' : 'delete'}`);
    const response = TxnResponse.create({ header: header(revision), succeeded: true });
    expect(lifecycle.handleResponse(TxnResponse.encode(response))).toBe(true);
  }
  expect(sent).toEqual([
    'object-0 at 0: put',
    ...[11, 12, 13, 14].map((revision) => `object-0 at ${revision}: put`),
    'object-0 at 15: delete',
    'object-1 at 0: put',
  ]);
});

test('retries at the current revision when the object already exists', () => {
  const lifecycle = new ObjectLifecycle(() => ({ key: Buffer.from('k'), value: Buffer.from('v') }));
  const found = RangeResponse.create({ kvs: [KeyValue.create({ key: Buffer.from('k'), modRevision: 7 })] });
  const responses = [ResponseOp.create({ responseRange: found })];
  const response = TxnResponse.create({ header: header(9), succeeded: false, responses });
  expect(lifecycle.handleResponse(TxnResponse.encode(response))).toBe(false);
  expect(TxnRequest.decode(lifecycle.next()).compare[0]!.modRevision).toBe(7);
});

test("paginates after the last key at the first page's revision, then restarts the list", () => {
  const pages = new Pages('/a/');
  const sent: string[] = [];
  for (const [revision, last] of [
    [20, false],
    [21, false],
    [22, true],
    [23, false],
  ] as const) {
    const request = RangeRequest.decode(pages.next());
    expect([String(request.rangeEnd), request.limit]).toEqual(['/a0', 500]);
    sent.push(`${JSON.stringify(String(request.key))} at ${request.revision}`);
    const kvs = [KeyValue.create({ key: Buffer.from(`/a/${revision}`) })];
    const response = RangeResponse.create({ header: header(revision), kvs, more: !last });
    expect(pages.handleResponse(RangeResponse.encode(response))).toBe(true);
  }
  expect(sent).toEqual(['"/a/" at 0', '"/a/20\\u0000" at 20', '"/a/21\\u0000" at 20', '"/a/" at 0']);
});
