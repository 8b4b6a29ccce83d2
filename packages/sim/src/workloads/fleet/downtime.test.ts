import { testSeed } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { simulate } from '../testing/fleet-scenario.ts';

test('no replica of a fleet reads a key whose TTL passed while all were down', () =>
  simulate(testSeed(), async (s) => {
    const voters = await s.bootstrap();
    const spare = s.start();
    await s.call(spare, (db) => db.text.put('ttl/token', 'x', { ttl: 900 }));
    await s.call(spare, (db) => db.text.put('ttl/day', 'x', { ttl: 86_400 }));
    await s.stop(spare, ...voters);
    await s.sleep(1_000_000);

    const replicas = [...voters, spare].map(({ spec }) => s.start(spec));
    const keys = replicas.map((replica) => s.call(replica, async (db) => [...(await db.text.map('ttl/')).keys()]));
    expect(await Promise.all(keys)).toEqual(replicas.map(() => ['ttl/day']));
  }));
