import fc from 'fast-check';
import { expect, test } from 'vitest';
import { DeadlineHeap, type Queued } from './deadline-heap.ts';

interface Item extends Queued {
  readonly name: number;
}

const operations = fc.array(
  fc.record({ name: fc.nat({ max: 30 }), dueMs: fc.option(fc.integer({ min: 0, max: 50 }), { nil: undefined }) }),
  { maxLength: 200 },
);

test('yields all remaining items in deadline order', () => {
  fc.assert(
    fc.property(operations, (steps) => {
      const queue = new DeadlineHeap<Item>();
      const other = new DeadlineHeap<Item>();
      const items = Array.from({ length: 31 }, (_, name): Item => ({ name, dueMs: 0, queue: undefined, heapIndex: 0 }));
      for (const item of items) other.set(item, item.name);
      const model = new Map<number, number>();
      for (const { name, dueMs } of steps) {
        if (dueMs === undefined) {
          queue.delete(items[name]!);
          model.delete(name);
        } else {
          queue.set(items[name]!, dueMs);
          model.set(name, dueMs);
        }
        expect(queue.first?.dueMs).toBe(model.size === 0 ? undefined : Math.min(...model.values()));
      }
      const out: [number, number][] = [];
      for (let { first } = queue; first !== undefined; first = queue.first) {
        out.push([first.name, first.dueMs]);
        queue.delete(first);
      }
      expect(out.map(([, dueMs]) => dueMs)).toEqual([...model.values()].sort((a, b) => a - b));
      expect(new Map(out)).toEqual(model);
      const others: number[] = [];
      for (let { first } = other; first !== undefined; first = other.first) {
        others.push(first.name);
        other.delete(first);
      }
      const moved = new Set(steps.filter(({ dueMs }) => dueMs !== undefined).map(({ name }) => name));
      expect(others).toEqual(items.map(({ name }) => name).filter((name) => !moved.has(name)));
    }),
  );
});
