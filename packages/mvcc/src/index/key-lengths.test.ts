/**
 * The memory, height and work of the index must be proportional to the total key size, for any key
 * shape.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { type Key, KeyMap } from '@quorate/base';
import fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { IndexLoader } from './index-loader.ts';
import { TreeIndex } from './tree-index.ts';

/** Maximum bytes and keys per wave. */
const waveBytes = 3_000_000;
const waveKeys = 400;

/** A batch of similar keys inserted in some order. Some are deleted later. */
interface Wave {
  readonly length: number;
  /** Share of the key that precedes its distinguishing number. */
  readonly shared: number;
  readonly order: 'ascending' | 'descending' | 'scattered';
  readonly deletedPercent: number;
}

const wave: fc.Arbitrary<Wave> = fc.record({
  length: fc.oneof(fc.integer({ min: 4, max: 1_200 }), fc.constantFrom(4, 15_000, 20_000, 1_500_000)),
  shared: fc.constantFrom(0, 0.5, 1),
  order: fc.constantFrom('ascending', 'descending', 'scattered'),
  deletedPercent: fc.constantFrom(0, 50, 95, 100),
});

function keysOf({ length, shared, order }: Wave): Key[] {
  const count = Math.min(waveKeys, Math.floor(waveBytes / length));
  const before = 'x'.repeat(Math.floor((length - 4) * shared));
  const after = 'y'.repeat(length - 4 - before.length);
  return Array.from({ length: count }, (_, i) => {
    const number = { ascending: i, descending: count - 1 - i, scattered: (i * 7_919) % count }[order];
    return Buffer.from(`${before}${String(number).padStart(4, '0')}${after}`).toString('latin1');
  });
}

/** Counts bytes moved within buffers, copied between them and converted to strings. */
let copied = 0;
const { copy, copyWithin, toString: text } = Buffer.prototype;

beforeEach(() => {
  Object.assign(Buffer.prototype, {
    copy(this: Buffer, ...args: Parameters<Buffer['copy']>): number {
      const bytes = copy.apply(this, args);
      copied += bytes;
      return bytes;
    },
    copyWithin(this: Buffer, target: number, start: number, end = this.length) {
      copied += end - start;
      return copyWithin.call(this, target, start, end);
    },
    toString(this: Buffer, ...args: Parameters<Buffer['toString']>): string {
      const made = text.apply(this, args);
      copied += made.length;
      return made;
    },
  });
});

afterEach(() => {
  Object.assign(Buffer.prototype, { copy, copyWithin, toString: text });
});

function expectSound(index: TreeIndex, living: KeyMap<true>): void {
  const keys = Array.from(living, ([key]) => key).sort();
  const keyBytes = keys.reduce((sum, key) => sum + key.length, 0);
  const { height, bytes } = index.audit();
  expect(height).toBeLessThanOrEqual(1 + Math.log(keys.length + 1) / Math.log(16));
  expect(bytes).toBeLessThanOrEqual(4 * keyBytes + 200 * keys.length + 4_000);
  const found: Key[] = [];
  index.ascend({ from: '', to: undefined, at: Number.MAX_SAFE_INTEGER }, (_id, { key }) => found.push(key) > 0);
  expect(found.length).toBe(keys.length);
  // Avoid toEqual, which would print huge diffs for long keys.
  expect(found.findIndex((key, i) => key !== keys[i])).toBe(-1);
}

test('cost is proportional to key bytes for any length and order, with deletes and compactions', () => {
  fc.assert(
    fc.property(fc.array(wave, { minLength: 1, maxLength: 3 }), (waves) => {
      const index = new TreeIndex();
      const living = new KeyMap<true>();
      let main = 1;
      for (const each of waves) {
        const keys = keysOf(each);
        let most = 0;
        for (const key of keys) {
          const before = copied;
          index.put(key, ++main, 0);
          most = Math.max(most, copied - before);
          living.set(key, true);
        }
        expect(most).toBeLessThanOrEqual(200_000);
        expectSound(index, living);
        for (const [i, key] of keys.entries()) {
          if ((i * 37) % 100 >= each.deletedPercent) continue;
          index.tombstone(key, ++main, 0);
          living.delete(key);
        }
        while (index.collect(++main, 100, () => {}) === 100);
        expectSound(index, living);
      }
    }),
    { numRuns: 25 },
  );
}, 60_000);

describe('a long key is stored once', () => {
  const key = Buffer.alloc(1_000_000, 'x');

  function heldAfter(use: (i: number) => void): number {
    setFlagsFromString('--expose-gc');
    const collectGarbage = runInNewContext('gc') as () => void;
    collectGarbage();
    const before = getHeapStatistics().used_heap_size;
    for (let i = 0; i < 60; i++) use(i);
    collectGarbage();
    return getHeapStatistics().used_heap_size - before;
  }

  test('however often it is deleted and recreated', () => {
    const index = new TreeIndex();
    const held = heldAfter((i) => {
      index.put(key.toString('latin1'), 2 * i + 2, 0);
      index.tombstone(key.toString('latin1'), 2 * i + 3, 0);
    });
    expect(held).toBeLessThan(10_000_000);
    expect(index.audit().bytes).toBeGreaterThan(1_000_000);
  });

  test('however many rows contain it', () => {
    const index = new TreeIndex();
    const loader = new IndexLoader(index.versions);
    const held = heldAfter((i) => {
      const generation = i % 2 === 0 ? { created: i + 2, version: 1 } : undefined;
      loader.add(key, 0, key.length, { main: i + 2, sub: 0, generation, lease: 0n, sizeBytes: 0 });
    });
    expect(held).toBeLessThan(10_000_000);
    expect(index.versions.size).toBe(60);
  });
});
