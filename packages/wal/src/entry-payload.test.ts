import { Entry } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { EntryPrefix, entryPrefixBytesMax, writeEntryPrefix } from './entry-payload.ts';

const whole = fc.oneof(
  fc.nat(300),
  fc.maxSafeNat(),
  fc.integer({ min: 0, max: 7 }).map((sevens) => 128 ** sevens),
  fc.constantFrom(2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 53 - 1),
);

const entries: fc.Arbitrary<Entry> = fc.record({
  term: whole,
  index: whole,
  type: fc.nat(3),
  data: fc
    .oneof(fc.uint8Array({ maxLength: 200 }), fc.constantFrom(new Uint8Array(20_000), new Uint8Array(3_000_000)))
    .map((bytes) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)),
});

test('prefix plus data equals the protobuf encoding', () => {
  fc.assert(
    fc.property(entries, (entry) => {
      const bytes = Buffer.alloc(3 + entryPrefixBytesMax);
      const end = writeEntryPrefix(bytes, 3, entry);
      expect(end - 3).toBeLessThanOrEqual(entryPrefixBytesMax);
      expect(Buffer.concat([bytes.subarray(3, end), entry.data]).equals(Entry.encode(entry))).toBe(true);
    }),
    { numRuns: 300 },
  );
});

/** Parses a payload embedded in a larger buffer with {@link EntryPrefix}. */
function readQuickly(payload: Uint8Array): Entry | undefined {
  const bytes = Buffer.concat([Buffer.alloc(3, 9), payload, Buffer.alloc(12, 1)]);
  const prefix = new EntryPrefix();
  const end = 3 + payload.length;
  if (!prefix.read(bytes, 3, end)) return undefined;
  const { term, index, type, dataAt } = prefix;
  return { term, index, type, data: bytes.subarray(dataAt, end) };
}

test('a prefix round-trips', () => {
  fc.assert(
    fc.property(entries, (entry) => {
      const isUsual = entry.term < 2 ** 49 && entry.index < 2 ** 49;
      expect(readQuickly(Entry.encode(entry))).toEqual(isUsual ? entry : undefined);
    }),
    { numRuns: 300 },
  );
});

test('the fast path agrees with the protobuf codec on every input it accepts', () => {
  const piece = fc.oneof(
    entries.filter(({ data }) => data.length < 300).map((entry) => [...Entry.encode(entry)]),
    fc.tuple(fc.constantFrom(8, 16, 24, 34, 42), fc.constantFrom(0, 1, 2, 127, 128, 255)),
    fc.tuple(fc.nat(255)),
  );
  let quick = 0;
  fc.assert(
    fc.property(fc.array(piece, { maxLength: 5 }), (pieces) => {
      const payload = Buffer.from(pieces.flat());
      const found = readQuickly(payload);
      if (found === undefined) return;
      quick++;
      expect(found).toEqual(Entry.decode(payload));
    }),
    { numRuns: 3_000 },
  );
  expect(quick).toBeGreaterThan(100);
});
