import { expect, test } from 'vitest';
import { putMany } from './put-many.ts';

test.for([
  { sizeBytes: 10, most: 1_000 },
  { sizeBytes: 1024 * 1024, most: 16 },
  { sizeBytes: 100 * 1024 * 1024, most: 1 },
])('keeps $most writes of $sizeBytes bytes in flight', async ({ sizeBytes, most }) => {
  let [inFlight, peak, done] = [0, 0, 0];
  await putMany(Array.from({ length: 2 * most + 1 }), async (_, holds) => {
    holds(sizeBytes);
    peak = Math.max(peak, ++inFlight);
    await new Promise(setImmediate);
    inFlight--;
    done++;
  });
  expect([peak, done]).toEqual([most, 2 * most + 1]);
});

test('waits for the writes in flight before it rejects with the error of a generator', async () => {
  function* entries(): Generator<number> {
    yield* [1, 2, 3];
    throw new Error('bad row');
  }
  const written: number[] = [];
  const put = (entry: number): Promise<number> => new Promise(setImmediate).then(() => written.push(entry));
  await expect(putMany(entries(), put)).rejects.toThrow('bad row');
  expect(written).toEqual([1, 2, 3]);
});

test.for([
  { kind: 'array', rounds: [['a1', 'b1', 'c1'], ['a2', 'b2'], ['a3']] },
  { kind: 'generator', rounds: [['a1'], ['a2', 'b1'], ['b2', 'c1', 'a3']] },
])('writes the entries of one id in turn, and delays others only in a generator: $kind', async ({ kind, rounds }) => {
  const entries = ['a1', 'a2', 'b1', 'b2', 'c1', 'a3'];
  const started: string[][] = [];
  let round: Promise<unknown> | undefined;
  const put = (entry: string): Promise<unknown> => {
    if (round === undefined) started.push([]);
    started.at(-1)!.push(entry);
    round ??= new Promise(setImmediate).then(() => (round = undefined));
    return round;
  };
  await putMany(kind === 'array' ? entries : entries.values(), put, (entry) => entry[0]!);
  expect(started).toEqual(rounds);
});
