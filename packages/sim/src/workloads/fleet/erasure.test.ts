/** An erasure must not succeed while a running replica without a seat has old data. */
import { expect, test, vi } from 'vitest';
import { type Scenario, simulate } from '../testing/fleet-scenario.ts';
import type { Replica } from './replica.ts';

/** Resolves with the message of the error, if any. */
function erase(scenario: Scenario, replica: Replica): Promise<string | undefined> {
  return scenario.call(replica, (db) =>
    db.eraseHistory().then(
      () => undefined,
      (error: Error) => error.message,
    ),
  );
}

/** Lets a follower leave, whose data then takes `delayMs` to delete. Resolves once it is no member. */
async function leaveSlowly(scenario: Scenario, delayMs: number): Promise<{ leader: Replica; leaver: Replica }> {
  const voters = await scenario.bootstrap();
  await scenario.fleet.ready([scenario.start()]);
  await scenario.sleep(5_000);
  const leader = voters.find(({ db }) => db!.isLeader)!;
  const leaver = voters.find((voter) => voter !== leader)!;
  const { disk } = leaver.spec.volume;
  const remove = disk.remove.bind(disk);
  let isDeleting = false;
  vi.spyOn(disk, 'remove').mockImplementation(async (path) => {
    if (!isDeleting && path.endsWith('.wal') && !scenario.fleet.voters.includes(leaver)) {
      isDeleting = true;
      await scenario.sleep(delayMs);
    }
    return remove(path);
  });
  scenario.fleet.checks.leaving(leaver);
  await scenario.call(leaver, async (db) => void db.leave().catch(() => {}));
  await scenario.fleet.waitFor(() => (isDeleting ? undefined : 'the deletion'));
  return { leader, leaver };
}

test('an erasure under a new leader waits for the report of a spare with set-aside data', () =>
  simulate(1, async (scenario) => {
    const voters = await scenario.bootstrap();
    const spare = scenario.start();
    const { disk } = spare.spec.volume;
    await disk.makeDirectory('set-aside');
    await disk.makeDirectory('set-aside/20270101T000000Z');
    await disk.create('set-aside/20270101T000000Z/db');
    await scenario.fleet.ready([spare]);
    await scenario.sleep(5_000);
    for (let round = 0; round < 3; round++) {
      const leader = voters.find(({ db }) => db!.isLeader)!;
      const next = voters.find((voter) => voter !== leader)!;
      await scenario.call(leader, (db) => db.maintenance.moveLeader(next.db!.memberId));
      expect(await erase(scenario, next)).toContain(`member ${spare.name}: it has set-aside data`);
      await scenario.sleep(1_000);
    }
  }));

test('an erasure waits for a former member that is deleting its data', () =>
  simulate(1, async (scenario) => {
    const { leader, leaver } = await leaveSlowly(scenario, 10_000);
    expect(await erase(scenario, leader)).toBeUndefined();
    expect(await leaver.hasData()).toBe(false);
  }));

test('an erasure fails while a former member cannot delete its data', () =>
  simulate(1, async (scenario) => {
    const { leader } = await leaveSlowly(scenario, 40_000);
    expect(await erase(scenario, leader)).toContain('a replica is still giving up its seat');
  }));
