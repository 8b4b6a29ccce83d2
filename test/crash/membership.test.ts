/**
 * Changes the membership under load, with SIGKILL at random times: replaces three members one by
 * one, and grows a cluster from one member to five and back. test/soak repeats these scenarios
 * twenty times.
 */
import { afterEach, test } from 'vitest';
import { MemberLife } from '../support/member-life.ts';
import { tally } from '../support/tally.ts';

const seed = Number(process.env['QUORATE_MEMBER_SEED'] ?? Date.now() % 1_000_000);

const open: { life: MemberLife | undefined } = { life: undefined };
afterEach(async () => {
  await open.life?.close();
  open.life = undefined;
});

async function begin(size: number, flags: readonly string[]): Promise<MemberLife> {
  open.life = await MemberLife.begin(size, flags, seed);
  return open.life;
}

test(`replaces all three members under load, with the strict reconfiguration check (seed ${seed})`, async () => {
  const life = await begin(3, []);
  await life.replaceAll();
  await life.judge();
  tally(life.counts);
});

test(`grows a cluster from one member to five and shrinks it back (seed ${seed})`, async () => {
  const life = await begin(1, ['--strict-reconfig-check=false']);
  await life.pass([3, 5, 3, 1]);
  await life.judge();
  tally(life.counts);
});
