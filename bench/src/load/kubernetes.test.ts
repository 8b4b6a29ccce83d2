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
import { ObjectLife, Pages } from './kubernetes.ts';

const header = (revision: number): ResponseHeader => ResponseHeader.create({ revision });

test('creates an object, updates it four times and deletes it, comparing its revision each time', () => {
  const life = new ObjectLife((born) => ({ key: Buffer.from(`object-${born}`), value: Buffer.from('v') }));
  const asked: string[] = [];
  for (let revision = 11; revision <= 17; revision++) {
    const { compare, success } = TxnRequest.decode(life.next());
    const isPut = success[0]!.requestPut !== undefined;
    asked.push(`${compare[0]!.key} at ${compare[0]!.modRevision}: ${isPut ? 'put' : 'delete'}`);
    const answer = TxnResponse.create({ header: header(revision), succeeded: true });
    expect(life.answered(TxnResponse.encode(answer))).toBe(true);
  }
  expect(asked).toEqual([
    'object-0 at 0: put',
    ...[11, 12, 13, 14].map((revision) => `object-0 at ${revision}: put`),
    'object-0 at 15: delete',
    'object-1 at 0: put',
  ]);
});

test('retries at the current revision when the object already exists', () => {
  const life = new ObjectLife(() => ({ key: Buffer.from('k'), value: Buffer.from('v') }));
  const found = RangeResponse.create({ kvs: [KeyValue.create({ key: Buffer.from('k'), modRevision: 7 })] });
  const responses = [ResponseOp.create({ responseRange: found })];
  const answer = TxnResponse.create({ header: header(9), succeeded: false, responses });
  expect(life.answered(TxnResponse.encode(answer))).toBe(false);
  expect(TxnRequest.decode(life.next()).compare[0]!.modRevision).toBe(7);
});

test("paginates after the last key at the first page's revision, then restarts the list", () => {
  const pages = new Pages('/a/');
  const asked: string[] = [];
  for (const [revision, last] of [
    [20, false],
    [21, false],
    [22, true],
    [23, false],
  ] as const) {
    const request = RangeRequest.decode(pages.next());
    expect([String(request.rangeEnd), request.limit]).toEqual(['/a0', 500]);
    asked.push(`${JSON.stringify(String(request.key))} at ${request.revision}`);
    const kvs = [KeyValue.create({ key: Buffer.from(`/a/${revision}`) })];
    const answer = RangeResponse.create({ header: header(revision), kvs, more: !last });
    expect(pages.answered(RangeResponse.encode(answer))).toBe(true);
  }
  expect(asked).toEqual(['"/a/" at 0', '"/a/20\\u0000" at 20', '"/a/21\\u0000" at 20', '"/a/" at 0']);
});
