/**
 * Changes the membership under load, with SIGKILL at random times: replaces three members one by
 * one, and grows a cluster from one member to five and back. test/soak repeats these scenarios
 * twenty times.
 */

import { afterEach, test } from 'vitest';
import { MembershipScenario } from '../support/cluster/membership-scenario.ts';
import { freshSeed } from '../support/fresh-seed.ts';
import { tally } from '../support/tally.ts';

const seed = freshSeed();

const open: { scenario: MembershipScenario | undefined } = { scenario: undefined };
afterEach(async () => {
  await open.scenario?.close();
  open.scenario = undefined;
});

async function begin(size: number, flags: readonly string[]): Promise<MembershipScenario> {
  open.scenario = await MembershipScenario.begin(size, flags, seed);
  return open.scenario;
}

test(`replaces all three members under load, with the strict reconfiguration check (seed ${seed})`, async () => {
  const scenario = await begin(3, []);
  await scenario.replaceAll();
  await scenario.verify();
  tally(scenario.counts);
});

test(`grows a cluster from one member to five and shrinks it back (seed ${seed})`, async () => {
  const scenario = await begin(1, ['--strict-reconfig-check=false']);
  await scenario.pass([3, 5, 3, 1]);
  await scenario.verify();
  tally(scenario.counts);
});
