import fc from 'fast-check';
import { expect, test } from 'vitest';
import { LinkedMap } from './linked-map.ts';

test('has the same entries and order as a Map', () => {
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), fc.nat(5)), { maxLength: 60 }), (steps) => {
      const [linked, model] = [new LinkedMap<number, number>(), new Map<number, number>()];
      for (const [i, [isSet, key]] of steps.entries()) {
        for (const map of [linked, model]) isSet ? map.set(key, i) : map.delete(key);
        const [first, second] = model.values();
        expect([linked.first, linked.second, linked.get(key)]).toEqual([first, second, model.get(key)]);
      }
    }),
  );
});
