import { expect, test } from 'vitest';
import { simulate } from '../testing/fleet-scenario.ts';
import { threadPercents } from '../topology/hosted-app.ts';

test.for([false, true])('a rolled-back replica that cannot heal may exit; thread: %s', (thread) =>
  simulate(1, async (s) => {
    threadPercents.set(s.fleet.cluster, thread ? 100 : 0);
    const voters = await s.bootstrap();
    const { leader } = await s.call(voters[0], (db) => db.maintenance.status());
    const follower = voters.find(({ db }) => db!.memberId !== leader)!;
    const volume = await follower.spec.volume.clone();
    await s.put(follower, 'paid');
    await s.sleep(1_000);
    follower.suspend();
    await s.stop(follower);

    const restored = s.start({ ...follower.spec, volume });
    restored.quarantined = () => {
      for (const voter of voters) voter.suspend();
      return true;
    };
    await s.fleet.waitFor(() => (restored.exitError === undefined ? 'the replica to exit' : undefined));
    expect(restored.exitError).toContain('restored from an older copy');
  }),
);
