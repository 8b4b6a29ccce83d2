/** A fleet moves to new hosts with copies of its directories, and the old hosts boot again. */
import { expect, test } from 'vitest';
import { simulate } from '../testing/fleet-scenario.ts';

test.for([
  { seed: 1, count: 1, findsFleet: 'at startup' },
  { seed: 2, count: 3, findsFleet: 'at startup' },
  { seed: 3, count: 3, findsFleet: 'while running' },
])('$count old hosts that find the moved fleet $findsFleet become its spares', ({ seed, count, findsFleet }) =>
  simulate(seed, async (s) => {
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

    const isLate = findsFleet === 'while running';
    fleet.cluster.network.isForked = isLate;
    fleet.listed = () => (isLate ? [] : moved);
    const old = leftBehind.map((spec) => s.start(spec));
    await fleet.ready(old);
    fleet.listed = () => moved;
    if (isLate) await s.sleep(15_000);

    for (const replica of old) expect(await s.call(replica, (db) => db.text.get('order'))).toBe('paid');
    expect([...moved, ...old].map(({ db }) => db!.memberId)).toEqual([...memberIds, ...old.map(() => 0n)]);
  }),
);
