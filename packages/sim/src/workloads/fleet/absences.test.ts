import { expect, test } from 'vitest';
import { contextOf } from '../testing/sabotage.ts';
import { Absences } from './absences.ts';

test('counts the outages that the leader sees during one long partition from a follower', async () => {
  const { cluster } = contextOf({ seed: 1, size: 3, config: {} }, 0);
  const absences = new Absences(cluster, 60_000);
  const [leader, follower] = [{ name: 'a' }, { name: 'b' }];
  const verdicts: boolean[] = [];
  for (const observers of [[leader], [], [leader], [leader], [], [leader]]) {
    absences.add(3n, 1_000, [follower, ...observers]);
    verdicts.push(absences.replaceable.has(3n));
    await cluster.run(1_000);
  }
  expect(verdicts).toEqual([false, false, false, false, false, true]);
});
