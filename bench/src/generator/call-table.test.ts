import fc from 'fast-check';
import { expect, test } from 'vitest';
import { CallTable, type OnResponse } from './call-table.ts';

test('behaves like a Map: returns each call once, and only for its own stream', () => {
  fc.assert(
    fc.property(fc.array(fc.nat(400), { maxLength: 600 }), (ages) => {
      const table = new CallTable();
      const calls = new Map<number, OnResponse>();
      let next = 1;
      for (const age of ages) {
        table.add(next, () => {});
        const known = table.take(next);
        expect(known).toBeDefined();
        table.add(next, known!);
        calls.set(next, known!);
        next += 2;
        // Pick a stream that is in flight, already completed or never opened.
        const stream = Math.max(1, next + 20 - 2 * age);
        expect(table.take(stream)).toBe(calls.get(stream));
        calls.delete(stream);
      }
      for (const [stream, call] of calls) expect(table.take(stream)).toBe(call);
    }),
  );
});
