import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import {
  boundedCodec,
  type Codec,
  InternalRaftRequest,
  KvError,
  MemberAddRequest,
  messageText,
  Reader,
  readMessage,
  TxnRequest,
  WatchRequest,
} from './index.ts';
import { type AnyMessage, anyMessage } from './testing/reflection.ts';

const tooManyOps = new KvError('tooManyOps');
const requests = [TxnRequest, WatchRequest, MemberAddRequest] as Codec<unknown>[] as Codec<AnyMessage>[];

function itemCountOf(codec: Codec<unknown>, message: unknown): number {
  let count = 0;
  for (const field of codec.fields) {
    const value = (message as AnyMessage)[field.property];
    const items = field.repeated ? (value as unknown[]) : field.message && value ? [value] : [];
    for (const item of items) count += 1 + (field.message ? itemCountOf(field.message(), item) : 0);
  }
  return count;
}

test.each(requests)('protobuf and JSON count the same items in $name', (codec) => {
  fc.assert(
    fc.property(anyMessage(codec), (any) => {
      const text = messageText(codec, any);
      const message = readMessage(codec, text);
      const bytes = codec.encode(message);
      const itemCount = itemCountOf(codec, message);
      for (const read of [
        (itemsMax: number) => codec.read(new Reader(bytes, itemsMax), bytes.length),
        (itemsMax: number) => readMessage({ ...codec, itemsMax }, text),
      ]) {
        expect(read(itemCount)).toEqual(message);
        if (itemCount > 0) expect(() => read(itemCount - 1)).toThrow(tooManyOps);
      }
    }),
    { numRuns: 30 },
  );
});

describe('a transaction of empty comparisons', () => {
  const comparisons = (count: number): Buffer => Buffer.alloc(2 * count, Buffer.from([0x0a, 0]));

  test.each([
    [128, 200_000],
    [10_000, 200_000],
    [20_000, 400_000],
  ])('with maxTxnOps %i has at most %i', (maxTxnOps, itemsMax) => {
    const codec = boundedCodec(TxnRequest, maxTxnOps);
    expect(codec.decode(comparisons(itemsMax)).compare.length).toBe(itemsMax);
    expect(() => codec.decode(comparisons(itemsMax + 1))).toThrow(tooManyOps);
  });

  test('is rejected before the rest of its JSON is parsed', () => {
    const text = `{"compare":[${'{},'.repeat(200_001)} not JSON`;
    expect(() => readMessage(boundedCodec(TxnRequest, 128), text)).toThrow(tooManyOps);
  });

  test('has no limit in a log entry', () => {
    const txn = TxnRequest.decode(comparisons(200_001));
    const entry = InternalRaftRequest.encode(InternalRaftRequest.create({ txn }));
    expect(InternalRaftRequest.decode(entry).txn!.compare.length).toBe(200_001);
  });
});
