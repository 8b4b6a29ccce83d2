import { expect, test } from 'vitest';
import { contextOf } from '../testing/sabotage.ts';
import { Fleet } from './fleet.ts';

test('a leave() that waits for a spare holds no memory that other calls wait for', async () => {
  const tinyBudget = { lightBytes: 10, requestBytes: 3_000, responseBytes: 4_000, largeResponseBytes: 4_000 };
  const context = contextOf({ seed: 1, size: 3, config: {}, tinyBudget }, 0);
  const fleet = new Fleet(context);
  let hasLeft = false;

  await context.cluster.simulate(async () => {
    context.injector.heal();
    await fleet.ready(Array.from({ length: 3 }, () => fleet.create({ processCount: 2 })));
    const { db } = fleet.replicas[0]!.apps.find(({ holdsLock }) => !holdsLock)!;
    void db!.leave({ timeoutMs: Number.POSITIVE_INFINITY }).then(() => (hasLeft = true));
    await context.scheduler.sleep(1_000);
    await fleet.expectService('during leave()');
  });

  expect(hasLeft).toBe(false);
});
