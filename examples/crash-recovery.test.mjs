// A crash recovery property of an embedded member. Run `npm install -D fast-check`, then `node crash-recovery.test.mjs`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import fc from 'fast-check';
import { simulate } from 'quorate/testing';

async function saveOrder(db, { id, item }) {
  try {
    await db.text.put(`order/${id}`, item);
    return 201;
  } catch {
    return 503;
  }
}

async function keepsAcknowledgedOrders(orders, seed) {
  const report = await simulate({
    embedded: true,
    seed,
    seeds: 5,
    async run({ spawn }) {
      const pending = [...orders];
      const acknowledged = [];
      await spawn('shop', async ({ db }) => {
        for (; pending.length > 0; await sleep(50)) {
          const order = pending.shift();
          if ((await saveOrder(db, order)) === 201) acknowledged.push(order);
        }
      });
      return acknowledged;
    },
    async check({ db }, acknowledged) {
      for (const { id, item } of acknowledged)
        assert.equal(await db.text.get(`order/${id}`), item, 'an order was lost');
    },
  });
  console.log(report);
}

test('every acknowledged order survives a crash', () => {
  const order = fc.record({ id: fc.nat(), item: fc.string() });
  const orders = fc.uniqueArray(order, { selector: ({ id }) => id, minLength: 1 });
  const property = fc.asyncProperty(orders, fc.noShrink(fc.nat()), keepsAcknowledgedOrders);
  return fc.assert(property, { numRuns: 10, includeErrorInReport: true });
});
