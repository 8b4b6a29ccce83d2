/** A process that loses its seat and gets another, which few seeds reach while it reads with `thread`. */
import { expect, test } from 'vitest';
import { simulate } from '../testing/fleet-scenario.ts';
import { threadPercents } from '../topology/hosted-app.ts';

test('each member of a thread serves current values by direct reads', () =>
  simulate(1, async (s) => {
    const { cluster } = s.fleet;
    threadPercents.set(cluster, 100);
    Object.assign(cluster.config, { localReads: true });
    const [reader, writer] = await s.bootstrap();
    /** Resolves with the first value that arrives without an event, and so without crossing threads. */
    const cachedValue = async (): Promise<string | undefined> => {
      for (let attempt = 0; attempt < 200; attempt++) {
        const hit = await s.call(reader, async (db) => {
          const { eventCount } = cluster.scheduler;
          const value = await db.text.get('order');
          return cluster.scheduler.eventCount === eventCount ? value : undefined;
        });
        if (hit !== undefined) return hit;
        await s.sleep(100);
      }
      return undefined;
    };
    expect(await cachedValue()).toBe('open');

    const handle = reader.db!;
    const { memberId } = handle;
    await s.call(writer, (db) => db.cluster.memberRemove(memberId));
    await s.put(writer, 'paid');
    await s.fleet.waitFor(() => ([0n, memberId].includes(handle.memberId) ? 'another seat' : undefined));
    expect(await cachedValue()).toBe('paid');
  }));
