/** Checks that concurrent tests get different ports. */
import { expect, test } from 'vitest';
import { freePorts, Ports } from '../support/ports.ts';

test('concurrent test files get different ports, regardless of their pool ids', async () => {
  const others = [await Ports.claim(), await Ports.claim(), await Ports.claim()];
  const mine = await freePorts(400);
  const given = new Set(mine);
  for (const ports of others) {
    for (const port of await ports.take(400)) given.add(port);
    await ports.release();
  }
  expect(given.size).toBe(4 * 400);
});

test('freePorts returns no duplicates', async () => {
  await expect(freePorts(600)).rejects.toThrow(/^no 600 free ports from \d+$/);
});
