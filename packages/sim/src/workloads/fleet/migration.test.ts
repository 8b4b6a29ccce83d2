/** A fleet moves to new hosts with copies of its directories, and the old hosts boot again. */
import { expect, test } from 'vitest';
import { simulate } from '../testing/fleet-scenario.ts';

test.for([1, 3])('%i old hosts whose join leads to the moved fleet become its spares', (count) =>
  simulate(count, async (s) => {
    const { fleet } = s;
    const before = await s.bootstrap();
    await s.stop(...before);
    const leftBehind = await Promise.all(
      before.slice(0, count).map(async ({ spec }) => {
        const volume = Object.assign(await spec.volume.clone(), { defect: 'rolledBack' });
        return { ...spec, volume };
      }),
    );
    const moved = before.map(({ spec }, i) => s.start({ ...spec, address: `moved${i}` }));
    await s.put(moved[0]!, 'paid');
    await s.sleep(5_000);
    const memberIds = moved.map(({ db }) => db!.memberId);

    fleet.listed = () => moved;
    const old = leftBehind.map((spec) => s.start(spec));
    for (const replica of old) expect(await s.call(replica, (db) => db.text.get('order'))).toBe('paid');
    expect([...moved, ...old].map(({ db }) => db!.memberId)).toEqual([...memberIds, ...old.map(() => 0n)]);
  }),
);
