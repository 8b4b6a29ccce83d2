import fc from 'fast-check';
import { expect, test } from 'vitest';
import { encodeIndex, IndexImage } from './index-image.ts';
import { TreeIndex } from './tree-index.ts';

const key = fc.oneof(
  fc.nat(40).map((n) => `registry/pods/default/${n}`),
  fc.constantFrom('', '\0', 'a', 'a\0', '\xff\xff\0'),
  fc.nat(6).map((n) => 'registry/'.repeat(57 + (n % 4)) + n),
);
const step = fc.oneof(
  { weight: 12, arbitrary: fc.record({ key, isDelete: fc.boolean(), lease: fc.nat(2) }) },
  { weight: 1, arbitrary: fc.record({ compactBack: fc.nat(30), most: fc.nat(40) }) },
);

/** Builds an index from writes and compactions, along with the leases of its keys. */
function grown(steps: readonly (typeof step extends fc.Arbitrary<infer S> ? S : never)[]): {
  readonly index: TreeIndex;
  readonly leases: Map<string, bigint>;
  readonly main: number;
} {
  const index = new TreeIndex();
  const leases = new Map<string, bigint>();
  let main = 1;
  for (const one of steps) {
    if ('compactBack' in one) {
      index.collect(Math.max(main - one.compactBack, 0), one.most, () => {});
      continue;
    }
    const isThere = index.find(one.key, main) >= 0;
    if (one.isDelete && !isThere) continue;
    main++;
    leases.delete(one.key);
    if (!one.isDelete && one.lease > 0) leases.set(one.key, BigInt(one.lease) << 62n);
    const id = one.isDelete ? index.tombstone(one.key, main, 0) : index.put(one.key, main, 0);
    index.setSizeBytes(id, 100 + main);
  }
  return { index, leases, main };
}

/** Describes an index by its reads, and by what successive compactions remove and retain. */
function history(index: TreeIndex, last: number): string[] {
  const { versions } = index;
  const lines: string[] = [];
  const look = (): void => {
    lines.push(...index.dump(), `${index.keyCount} live`, `${index.historyCount} of ${index.historyBytes} bytes`);
  };
  look();
  for (let main = last + 1; main < last + 20; main += 2) {
    index.setSizeBytes(index.put(`registry/pods/default/${main % 7}`, main, 0), main);
    index.collect(main - 10, 5, (id) => lines.push(`forgets ${versions.main(id)}`));
    look();
  }
  index.collect(last + 20, Number.POSITIVE_INFINITY, (id) => lines.push(`forgets ${versions.main(id)}`));
  look();
  return lines;
}

test('a saved and reloaded index behaves like the original', () => {
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const { index, leases, main } = grown(steps);
      const read = new TreeIndex();
      const image = new IndexImage(read.versions);
      // Pieces read from a file can have any alignment.
      for (const piece of encodeIndex(index, { current: () => leases, of: () => 0n })) {
        if (piece !== undefined) image.add(Buffer.concat([Buffer.alloc(3), piece]).subarray(3));
      }
      const attached = new Map<string, bigint>();
      const building = image.build((lease, name) => attached.set(name, lease));
      let step = building.next();
      while (step.done !== true) step = building.next();
      for (const _ of read.adopt(step.value));
      expect([...attached].sort()).toEqual([...leases].filter(([name]) => index.find(name, main) >= 0).sort());
      for (let at = 0; at <= main; at++) {
        for (const name of ['a', 'registry/pods/default/3']) {
          const id = index.findAny(name, at);
          const readId = read.findAny(name, at);
          expect(readId < 0 ? 0 : read.versions.main(readId)).toBe(id < 0 ? 0 : index.versions.main(id));
        }
      }
      expect(history(read, main)).toEqual(history(index, main));
    }),
    { numRuns: 200 },
  );
});
