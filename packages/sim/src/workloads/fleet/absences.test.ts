import { MemberRecord } from '@quorate/proto';
import { expect, test } from 'vitest';
import { contextOf } from '../testing/sabotage.ts';
import { Absences } from './absences.ts';
import type { Replica } from './replica.ts';

test('counts the outages that the leader sees during one long partition from a follower', async () => {
  const { cluster } = contextOf({ seed: 1, size: 3, config: {} }, 0);
  const replicas = ['leader', 'follower', 'absent'].map((name, i) => {
    const sim = { id: BigInt(i + 1), url: name, running: { leadership: { isLeader: name === 'leader' } } };
    return { name, apps: [], sim } as unknown as Replica;
  });
  const absences = new Absences(cluster, 60_000, replicas);
  const verdicts: boolean[] = [];
  for (const isLeaderCutOff of [true, false, true, true, false, true]) {
    cluster.network.isPartitioned = (url) => url === 'follower' || (url === 'leader' && isLeaderCutOff);
    absences.poll([MemberRecord.create({ id: 3n, peerUrls: ['absent'] })], 0, 1_000);
    verdicts.push(absences.isReplaceable(3n));
    await cluster.run(1_000);
  }
  expect(verdicts).toEqual([false, false, false, false, false, true]);
});
