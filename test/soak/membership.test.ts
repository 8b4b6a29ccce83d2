/**
 * Runs twenty rounds of membership changes under load and random SIGKILLs: three members are
 * replaced one by one, then a cluster grows from one to five and back.
 */

import { scaled } from '@quorate/base/testing';
import { afterEach, expect, test } from 'vitest';
import { MembershipScenario } from '../support/cluster/membership-scenario.ts';
import { freshSeed } from '../support/fresh-seed.ts';

const rounds = scaled(20);
const seed = freshSeed();

const open: { life: MembershipScenario | undefined } = { life: undefined };
afterEach(async () => {
  await open.life?.close();
  open.life = undefined;
});

const scenarios = {
  'three members are replaced one by one': {
    size: 3,
    flags: [],
    live: (scenario: MembershipScenario) => scenario.replaceAll(),
  },
  'one member becomes three, five, three, one': {
    size: 1,
    flags: ['--strict-reconfig-check=false'],
    live: (scenario: MembershipScenario) => scenario.pass([3, 5, 3, 1]),
  },
};

test.each(Object.entries(scenarios))(`${rounds} times: %s (seed ${seed})`, async (_name, { size, flags, live }) => {
  const sums = { writes: 0, kills: 0, removed: 0 };
  for (let round = 0; round < rounds; round++) {
    const scenario = await MembershipScenario.begin(size, flags, seed + round);
    open.life = scenario;
    try {
      await live(scenario);
      await scenario.verify();
    } catch (error) {
      throw new Error(`round ${round} (seed ${seed + round}): ${String(error)}\n${scenario.cluster.log()}`, {
        cause: error,
      });
    }
    sums.writes += scenario.writers.acked.size;
    sums.kills += scenario.kills;
    sums.removed += scenario.removed.length;
    console.log(`round ${round + 1}: ${JSON.stringify(scenario.counts)}`);
    await scenario.close();
  }
  console.log(JSON.stringify(sums));
  expect(sums.kills).toBeGreaterThan(rounds);
});
