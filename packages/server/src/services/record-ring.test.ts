import fc from 'fast-check';
import { expect, test } from 'vitest';
import { entryBytes, RecordRing } from './record-ring.ts';

/** Some requests are prefixes of others, and some differ only in their last byte. */
const requests = ['a', 'b', 'aa', 'ab', 'aaa', 'aab', 'ba', 'bb', 'c', 'cc'].map((text) => Buffer.from(text));
const sets = fc.array(fc.tuple(fc.nat(requests.length - 1), fc.uint8Array({ maxLength: 100, size: 'max' })), {
  maxLength: 80,
  size: 'max',
});

function entryOf(ring: RecordRing, hash: number, request: Buffer): { index: number; record: string } | undefined {
  const at = ring.find(hash, request);
  if (at === undefined) return undefined;
  return { index: ring.indexAt(at), record: ring.recordAt(at, Buffer.allocUnsafe).toString('hex') };
}

test('a found entry is the last one set for its request, across laps and hash collisions', () => {
  // An empty slot has the hash 0.
  const hash = fc.oneof(fc.integer({ min: -2, max: 2 }), fc.integer());
  const hashes = fc.array(hash, { minLength: requests.length, maxLength: requests.length });
  fc.assert(
    fc.property(fc.integer({ min: 120, max: 1_500 }), hashes, sets, (sizeBytes, hashes, sets) => {
      const ring = new RecordRing(sizeBytes);
      const last: ReturnType<typeof entryOf>[] = requests.map(() => undefined);
      for (const [step, [n, bytes]] of sets.entries()) {
        const [record, index] = [Buffer.from(bytes), 2 ** 40 + step];
        ring.set(hashes[n]!, requests[n]!, record, index);
        last[n] = { index, record: record.toString('hex') };
        const found = requests.map((request, i) => entryOf(ring, hashes[i]!, request));
        // Any entry but the newest may have been evicted.
        expect(found).toEqual(last.map((entry, i) => (i === n || found[i] !== undefined ? entry : undefined)));
      }
    }),
  );
});

test('keeps every entry while it has space, and then overwrites the oldest', () => {
  const record = Buffer.alloc(1_000);
  const ring = new RecordRing(3 * entryBytes(requests[0]!, record) + 10);
  const kept = (): number[] => [0, 1, 2, 3].filter((n) => ring.find(2 * n, Buffer.of(n)) !== undefined);
  let count = 0;
  for (; ring.hasSpaceFor(Buffer.of(count), record); count++) ring.set(2 * count, Buffer.of(count), record, 1);
  expect(kept()).toEqual([0, 1, 2]);
  ring.set(2 * count, Buffer.of(count), record, 1);
  expect(kept()).toEqual([1, 2, 3]);
});
