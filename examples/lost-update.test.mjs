// Simulation tests of a counter under a lock. Run them with: node --test lost-update.test.mjs
// The first test fails and prints a timeline, because a lock alone does not stop a former holder.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { op } from 'quorate/client';
import { simulate } from 'quorate/testing';

/** Three workers each increment a counter twice. `save` returns whether it stored the value. */
function testCounter(save) {
  return simulate({
    seeds: 20,
    faults: ['process-pause', 'process-partition', 'member-crash'],
    async run({ spawn }) {
      let acknowledged = 0;
      const increment = (db) =>
        db.withLock('locks/counter', async (lock) => {
          const count = (await db.json.get('counter')) ?? 0;
          await new Promise((resolve) => setTimeout(resolve, 500)); // some work
          if (await save(db, count + 1, lock)) acknowledged++;
        });
      const worker = async ({ db, log }) => {
        for (let i = 0; i < 2; i++) await increment(db).catch((error) => log(error.message));
      };
      await Promise.all(['a', 'b', 'c'].map((name) => spawn(name, worker)));
      return acknowledged;
    },
    async check({ db }, acknowledged) {
      const count = (await db.json.get('counter')) ?? 0;
      assert.ok(count >= acknowledged, `the counter is ${count} after ${acknowledged} increments`);
    },
  });
}

test('without fencing', () =>
  testCounter(async (db, count) => {
    await db.json.put('counter', count);
    return true;
  }));

test('with fencing', () =>
  testCounter(async (db, count, lock) => {
    const { succeeded } = await db.kv.txn({ compare: [lock.isOwner()], success: [op.put('counter', `${count}`)] });
    return succeeded;
  }));
