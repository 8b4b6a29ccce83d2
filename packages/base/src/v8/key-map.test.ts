import fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import { KeyMap } from './key-map.ts';

/** Includes key lengths around one and two chunk boundaries. */
const key = fc
  .tuple(fc.constantFrom(0, 3, 16_382, 16_383, 32_766, 40_000), fc.constantFrom('', 'a', 'b', 'ab'))
  .map(([length, end]) => 'x'.repeat(length) + end);
const step = fc.oneof(fc.record({ set: key, value: fc.nat(99) }), fc.record({ remove: key }));

describe('KeyMap', () => {
  test('behaves like a Map for keys of any length', () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), fc.array(key, { maxLength: 9 }), (steps, asked) => {
        const map = new KeyMap<number>();
        const model = new Map<string, number>();
        for (const each of steps) {
          if ('remove' in each) {
            expect(map.delete(each.remove)).toBe(model.delete(each.remove));
          } else {
            map.set(each.set, each.value);
            model.set(each.set, each.value);
          }
          expect(map.size).toBe(model.size);
        }
        expect(new Map(map)).toEqual(model);
        for (const each of asked) expect(map.get(each)).toBe(model.get(each));
      }),
      { numRuns: 200 },
    );
  });

  test('only uses Map keys that are short enough for V8 to hash in full', () => {
    const set = vi.spyOn(Map.prototype, 'set');
    const map = new KeyMap<number>();
    for (let i = 0; i < 10; i++) map.set(`${i}${'x'.repeat(40_000)}`, i);
    const lengths = set.mock.calls.map(([each]) => (each as string).length);
    set.mockRestore();
    expect(map.size).toBe(10);
    expect(Math.max(...lengths)).toBe(16_383);
  });
});
