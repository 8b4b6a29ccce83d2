// Tests application code against an in-memory member: node --test counter.test.mjs
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { atomically, open, TestClock } from 'quorate';

const clock = new TestClock();
let db;
before(async () => {
  db = await open({ inMemory: true, clock });
});
after(() => db.close());

/** The function under test. It accepts a client or an embedded member. */
function increment(space, key, options) {
  return atomically(space, async ({ json }) => {
    const next = ((await json.get(key)) ?? 0) + 1;
    json.put(key, next, options);
    return next;
  });
}

test('counts concurrent increments', async () => {
  await Promise.all(Array.from({ length: 10 }, () => increment(db, 'visits')));
  assert.equal(await db.json.get('visits'), 10);
});

test('restarts a count after its TTL expires', async () => {
  await increment(db, 'recent', { ttl: 600 });
  await clock.advance(602_000);
  assert.equal(await increment(db, 'recent'), 1);
});
