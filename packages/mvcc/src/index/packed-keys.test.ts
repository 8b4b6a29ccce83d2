import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { NodeMemory } from './node-memory.ts';
import { nodeMax, PackedKeys } from './packed-keys.ts';

type Entry = readonly [key: string, value: number];

/**
 * Keys that share prefixes of every length, are prefixes of each other, differ only by zeros, or
 * are too long to store inline.
 */
const key = fc.oneof(
  fc.nat(500).map((n) => `registry/pods/default/${n}`),
  fc.nat(50).map((n) => `registry/pods/kube-system/${String(n).padStart(8, '0')}`),
  fc.tuple(fc.nat(9), fc.nat(6)).map(([n, zeros]) => `a${n}${'\0'.repeat(zeros)}`),
  fc.constantFrom('', '\0', '\xff', '\xff\xff\0', 'registry/', 'registry/pods/default'),
  fc.tuple(fc.nat(20), fc.nat(3_000)).map(([n, length]) => `registry/${'x'.repeat(length)}${n}`),
  fc.tuple(fc.constantFrom(511, 512, 513, 700), fc.nat(9)).map(([length, n]) => 'y'.repeat(length) + (n || '')),
);
const value = fc.integer({ min: -(2 ** 31), max: 2 ** 31 - 1 });
const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ set: key, value }) },
  { weight: 2, arbitrary: fc.record({ remove: fc.nat(nodeMax) }) },
  { weight: 1, arbitrary: fc.record({ cut: fc.nat(nodeMax) }) },
  { weight: 1, arbitrary: fc.record({ move: fc.nat(nodeMax), andBack: fc.boolean() }) },
  { weight: 1, arbitrary: fc.constant({ copy: true } as const) },
);

function entriesOf(keys: PackedKeys): Entry[] {
  return Array.from({ length: keys.count }, (_, i) => [keys.keyAt(i), keys.valueAt(i)] as const);
}

function set(keys: PackedKeys, model: Map<string, number>, name: string, number: number): void {
  const at = keys.find(name);
  expect(at >= 0).toBe(model.has(name));
  if (at >= 0) keys.setValue(at, number);
  else if (keys.count < nodeMax) keys.insert(~at, name, number);
  if (at >= 0 || model.size < nodeMax) model.set(name, number);
}

function sorted(model: Map<string, number>): Entry[] {
  return [...model].sort(([a], [b]) => (a < b ? -1 : 1));
}

function keep(model: Map<string, number>, entries: readonly Entry[]): void {
  model.clear();
  for (const [name, number] of entries) model.set(name, number);
}

describe('packed keys', () => {
  test('match a sorted map model under any sequence of operations', () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 120, size: 'max' }), fc.array(key, { maxLength: 10 }), (steps, asked) => {
        const memory = new NodeMemory();
        let keys = new PackedKeys(memory);
        const model = new Map<string, number>();
        for (const each of steps) {
          if ('set' in each) {
            set(keys, model, each.set, each.value);
          } else if ('remove' in each && each.remove < keys.count) {
            model.delete(keys.keyAt(each.remove));
            keys.remove(each.remove);
          } else if ('cut' in each && each.cut <= keys.count) {
            keep(model, sorted(model).slice(0, each.cut));
            keys.cut(each.cut);
          } else if ('move' in each && each.move <= keys.count) {
            const right = new PackedKeys(memory);
            keys.moveTo(right, each.move);
            expect(right.isConsistent()).toBe(true);
            expect(entriesOf(right)).toEqual(sorted(model).slice(each.move));
            if (each.andBack) keys.append(right);
            else keep(model, sorted(model).slice(0, each.move));
            right.release();
          } else if ('copy' in each) {
            const copy = new PackedKeys(memory);
            keys.copyTo(copy);
            keys.release();
            keys = copy;
          }
        }
        expect(keys.isConsistent()).toBe(true);
        const entries = sorted(model);
        expect(entriesOf(keys)).toEqual(entries);
        for (const name of [...asked, ...model.keys()]) {
          const below = entries.filter(([other]) => other < name).length;
          expect(keys.find(name)).toBe(model.has(name) ? below : ~below);
          expect(keys.lowerBound(name)).toBe(below);
          expect(keys.upperBound(name)).toBe(below + Number(model.has(name)));
        }
        expect(memory.inUse).toBe(1);
      }),
      { numRuns: 300 },
    );
  });

  test('free the memory of removed keys', () => {
    const keys = new PackedKeys(new NodeMemory());
    const { sizeBytes } = keys;
    for (let i = 0; i < nodeMax; i++)
      keys.insert(
        i,
        String(i)
          .padStart(3, '0')
          .padEnd(1 + i * 100, 'x'),
        i,
      );
    expect(keys.sizeBytes).toBeGreaterThan(200_000);
    while (keys.count > 1) keys.remove(1);
    expect([keys.keyAt(0), keys.sizeBytes]).toEqual(['000', sizeBytes]);
  });

  test.each(['remove', 'cut'] as const)('that were all removed (%s) leave no stale state for a long key', (how) => {
    const memory = new NodeMemory();
    const [loose, keys] = [new PackedKeys(memory), new PackedKeys(memory)];
    for (let i = 0; i < 2; i++) loose.insert(i, `registry/pods/${i}`, i);
    loose.copyTo(keys);
    expect(keys.skip).toBe('registry/pods/'.length);
    for (let i = 1; i >= 0; i--) keys[how](i);
    const long = `registry/pods/${'x'.repeat(5_000)}`;
    keys.insert(0, long, 7);
    expect([keys.keyAt(0), keys.find(long), keys.isConsistent()]).toEqual([long, 0, true]);
  });

  test('are repacked with a longer shared prefix when truncated', () => {
    const keys = new PackedKeys(new NodeMemory());
    for (let i = 0; i < 9; i++) keys.insert(i, `registry/pods/${i}`, i);
    keys.insert(9, 'z', 9);
    expect(keys.skip).toBe(0);
    keys.cut(9);
    expect(keys.skip).toBe('registry/pods/'.length);
    expect(keys.keyAt(8)).toBe('registry/pods/8');
  });
});

test('reuses freed node memory and allocates a new block only when all is in use', () => {
  const memory = new NodeMemory();
  const pieces = Array.from({ length: 600 }, () => memory.take());
  expect(new Set(pieces.map((slotId) => `${slotId >>> 8} ${memory.startOf(slotId)}`)).size).toBe(600);
  for (const slotId of pieces) {
    const { words, bytes } = memory.blockOf(slotId);
    words[memory.startOf(slotId) >>> 2] = slotId;
    bytes[memory.startOf(slotId) + NodeMemory.nodeBytes - 1] = slotId & 0xff;
  }
  for (const slotId of pieces) {
    expect(memory.blockOf(slotId).words[memory.startOf(slotId) >>> 2]).toBe(slotId);
  }
  memory.release(17);
  memory.release(300);
  expect(memory.inUse).toBe(598);
  expect([memory.take(), memory.take()].sort((a, b) => a - b)).toEqual([17, 300]);
  expect(() => memory.release(600)).toThrow('freed node memory that was never allocated');
});
