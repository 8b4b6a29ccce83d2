import { expect, test } from 'vitest';
import { contextOf } from '../testing/sabotage.ts';
import { Fleet } from './fleet.ts';

test.each([
  { timeoutMs: 1_000, pollMs: 250 },
  { timeoutMs: 5_000, pollMs: 1_000 },
  { timeoutMs: 60_000, pollMs: 3_000 },
])('a sole voter polls a silent address for $pollMs of $timeoutMs ms, and again once it is open', async (row) => {
  const context = contextOf({ seed: 1, size: 1, config: {} }, 0);
  const { scheduler } = context;
  const fleet = new Fleet(context);

  await context.cluster.simulate(async () => {
    context.injector.heal();
    await fleet.ready([fleet.create({ processCount: 1 }), fleet.create({ processCount: 1 })]);
    const [voter, spare] = [fleet.voters[0]!, fleet.spares[0]!];
    await fleet.stop(voter, { leaves: false });
    const startMs = scheduler.nowMs;
    const restarted = fleet.create({ ...voter.spec, timeoutMs: row.timeoutMs });
    spare.suspend();
    fleet.takeAway([spare], 'are cut off');
    await fleet.ready([restarted]);
    expect(restarted.exitError).toBeUndefined();
    expect(restarted.openedMs! - startMs - row.pollMs).toSatisfy((ms: number) => ms >= 0 && ms < 500);

    let polls = 0;
    fleet.listed = () => {
      polls++;
      return fleet.site.hosts;
    };
    await scheduler.sleep(4_000);
    expect(polls).toBeGreaterThanOrEqual(2);
  });
});
