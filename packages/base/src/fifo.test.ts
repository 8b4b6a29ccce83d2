import fc from 'fast-check';
import { expect, test } from 'vitest';
import { Fifo } from './fifo.ts';

test('returns items in insertion order, including after consumed blocks are released', () => {
  fc.assert(
    fc.property(
      fc.array(fc.record({ push: fc.nat(3000), isAtOnce: fc.boolean(), shift: fc.nat(3000) }), { maxLength: 12 }),
      (rounds) => {
        const fifo = new Fifo<number>();
        let pushed = 0;
        let shifted = 0;
        for (const round of rounds) {
          if (round.isAtOnce) {
            fifo.pushAll(Int32Array.from({ length: round.push }, () => pushed++));
          } else {
            for (let i = 0; i < round.push; i++) fifo.push(pushed++);
          }
          for (let i = 0; i < round.shift; i++) {
            const expected = shifted < pushed ? shifted++ : undefined;
            if (fifo.peek() !== expected || fifo.shift() !== expected) expect.fail(`expected ${expected}`);
          }
          expect(fifo.length).toBe(pushed - shifted);
          for (const count of [0, 1, 1_023, 1_024, fifo.length - 1, fifo.length, fifo.length + 2_000]) {
            const expected = count >= 0 && count < fifo.length ? shifted + count : undefined;
            if (count >= 0 && fifo.at(count) !== expected) expect.fail(`expected ${expected} after ${count}`);
          }
        }
      },
    ),
    { numRuns: 20 },
  );
});
