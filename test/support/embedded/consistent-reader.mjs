// A member that reads its own store in a loop, and exits with an error at the first stale or torn result.
// Each line of input is an acknowledged generation. It prints that number once a full round of reads has seen it.
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import { open } from 'quorate';

const { options, keys } = JSON.parse(process.argv[2]);
const db = await open(options);
const space = db.namespace('data/');
let acknowledged = 0;
let reported = -1;
createInterface({ input: process.stdin })
  .on('line', (line) => {
    acknowledged = Number(line);
  })
  .on('close', () => process.exit());

/** Each read returns pairs from one revision, and a transaction writes all keys. */
const reads = [
  ...keys.map((key) => async () => [[key, await space.json.get(key)]]),
  async () => (await space.json.getMany(keys)).map((value, i) => [keys[i], value]),
  async () => [...(await space.json.map(''))],
  async () => [...(await space.bytes.map('', { pageKeys: 3 }))].map(([key, bytes]) => [key, JSON.parse(bytes)]),
];

for (let seen = 0; ; ) {
  const floor = acknowledged;
  for (const read of reads) {
    const pairs = await read().catch((error) => {
      if (!['compacted', 'leaderChanged', 'noLeader', 'timeout'].includes(error.code)) throw error;
    });
    if (pairs === undefined) continue;
    const generation = pairs[0]?.[1]?.generation ?? 0;
    assert.ok(generation >= Math.max(floor, seen), `stale: ${generation} after ${Math.max(floor, seen)}`);
    seen = generation;
    if (generation === 0) continue;
    assert.ok(pairs.length === 1 || pairs.length === keys.length, 'torn: keys are missing');
    for (const [key, value] of pairs)
      assert.deepEqual(value, { key, generation, padding: `${generation}é`.repeat(keys.indexOf(key) ** 4) });
  }
  if (floor > reported) console.log(String(floor));
  reported = floor;
}
