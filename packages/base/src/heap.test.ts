import fc from 'fast-check';
import { expect, test } from 'vitest';
import { Heap } from './heap.ts';

interface Item {
  value: number;
  index: number;
}

test('pops items in ascending order after any sequence of pushes, updates and removals', () => {
  const step = fc.tuple(fc.constantFrom('push', 'push', 'update', 'remove'), fc.nat(50), fc.nat());
  fc.assert(
    fc.property(fc.array(step, { size: 'large', maxLength: 200 }), (steps) => {
      const heap = new Heap<Item>(
        (a, b) => a.value < b.value,
        (item, index) => {
          item.index = index;
        },
      );
      const model: Item[] = [];
      for (const [kind, value, choice] of steps) {
        const at = choice % model.length;
        if (kind === 'push' || model.length === 0) {
          model.push({ value, index: -1 });
          heap.push(model.at(-1)!);
        } else if (kind === 'update') {
          model[at]!.value = value;
          heap.fix(model[at]!.index);
        } else {
          heap.removeAt(model.splice(at, 1)[0]!.index);
        }
      }
      expect(model.map(() => heap.pop()?.value)).toEqual(model.map(({ value }) => value).sort((a, b) => a - b));
      expect([heap.size, heap.pop()]).toEqual([0, undefined]);
    }),
  );
});
