import fc from 'fast-check';
import { expect, test } from 'vitest';
import { TransientMap, TransientSet } from './transient.ts';

test('a TransientMap has the entries and order of a Map, also after they have moved', () => {
  const changes = fc.array(fc.tuple(fc.nat(5), fc.option(fc.nat())), { minLength: 300, maxLength: 600 });
  fc.assert(
    fc.property(changes, (list) => {
      const [map, model] = [new TransientMap<number, number>(), new Map<number, number>()];
      const [deleted, expected]: [boolean[], boolean[]] = [[], []];
      for (const [key, value] of list) {
        if (value !== null && value % 2 === 0) for (const each of [map, model]) each.set(key, value);
        else {
          deleted.push(map.delete(key));
          expected.push(model.delete(key));
        }
      }
      expect([[...map.values()], map.size, deleted]).toEqual([[...model.values()], model.size, expected]);
    }),
    { numRuns: 20 },
  );
});

test('iteration skips the items that are deleted during it, even if the rest has moved', () => {
  const set = new TransientSet<number>();
  for (let item = 0; item < 1_000; item++) set.add(item);
  const seen: number[] = [];
  for (const item of set) {
    seen.push(item);
    set.delete(item);
    set.delete(item + 1);
  }
  expect([seen, set.size]).toEqual([Array.from({ length: 500 }, (_, i) => 2 * i), 0]);
});
