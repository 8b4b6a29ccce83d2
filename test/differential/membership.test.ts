/**
 * Tries every membership change on kvd and a real etcd, for every cluster size up to five and every
 * number of stopped voters. Starting clusters takes most of the time, so each one passes through
 * several states, and the changes themselves are the transitions.
 */
import { needs } from '@quorate/base/testing';
import { describe, expect, test } from 'vitest';
import { installedEtcds } from '../support/servers/etcd-process.ts';
import { type Change, changes, MembershipCluster } from './membership-cluster.ts';

/** Earlier versions reject every addition while any member is down. */
const installation = installedEtcds().find(({ minor }) => minor === '3.7');

type Step = Change | 'stop';

/** The changes that leave the state as it was. */
const probe: Step[] = ['update', 'add learner', 'add voter'];
const times = (count: number, ...steps: Step[]): Step[] => Array.from({ length: count }, () => steps).flat();
const stopAndTryAll: Step[] = ['stop', ...changes];

/** Comments give the state after each line, as voters/stopped. */
const walks: { voters: number; learners: number; steps: Step[] }[] = [
  {
    voters: 1,
    learners: 5,
    steps: [
      ...times(5, 'promote'), // 6/0
      ...times(4, 'remove running', ...probe), // 2/0
      ...times(2, 'remove running'), // 1/0
      ...probe,
    ],
  },
  {
    voters: 3,
    learners: 4,
    steps: [
      'stop', // 3/1
      ...times(3, ...probe, 'promote'), // 6/1
      ...times(4, 'remove running'), // 3/1
      'remove stopped', // 2/0
      ...stopAndTryAll, // 2/1
    ],
  },
  {
    voters: 5,
    learners: 2,
    steps: [
      ...times(2, 'stop'), // 5/2
      ...probe,
      'promote', // 6/2
      ...times(2, 'remove running'), // 5/2
      ...times(2, 'remove stopped'), // 3/0
      'stop', // 3/1
      ...stopAndTryAll, // 3/2
    ],
  },
  {
    voters: 5,
    learners: 1,
    steps: [
      'stop', // 5/1
      'remove stopped', // 4/0
      'stop', // 4/1
      ...times(2, ...stopAndTryAll), // 4/3
    ],
  },
  {
    voters: 5,
    learners: 1,
    steps: [
      ...times(2, 'stop'), // 5/2
      ...times(2, ...stopAndTryAll), // 5/4
    ],
  },
];

describe('membership changes', needs('etcd 3.7', installation !== undefined), () => {
  test('have the same results as in etcd, and those that are accepted keep the quorum', async () => {
    const clusters = walks.map(() => [new MembershipCluster(installation), new MembershipCluster()] as const);
    const runSide = async (side: 0 | 1): Promise<Record<string, string>> =>
      Object.fromEntries((await Promise.all(walks.map((walk, i) => run(clusters[i]![side], walk)))).flat());
    try {
      const [etcd, kvd] = await Promise.all([runSide(0), runSide(1)]);
      expect(Object.keys(etcd)).toEqual(expect.arrayContaining(everyCase()));
      // A learner does not count toward the quorum, so kvd has no reason to reject it.
      const learners = ['3/1 add learner', '5/2 add learner'];
      for (const name of learners) expect(etcd[name]).toBe('etcdserver: unhealthy cluster');
      expect(kvd).toEqual({ ...etcd, ...Object.fromEntries(learners.map((name) => [name, 'accepted'])) });
    } finally {
      await Promise.all(clusters.flat().map((cluster) => cluster.close()));
    }
  });
});

/** Returns the name and result of each change. */
async function run(
  cluster: MembershipCluster,
  { voters, learners, steps }: (typeof walks)[number],
): Promise<[string, string][]> {
  await cluster.start(voters, learners);
  const results: [string, string][] = [];
  for (const step of steps) {
    if (step === 'stop') {
      await cluster.stopOne();
      continue;
    }
    const { size, stoppedCount, hasQuorum } = cluster;
    const result = await cluster.attempt(step);
    // Without a quorum, etcd rejects some changes immediately, while kvd waits for a quorum.
    results.push([`${size}/${stoppedCount} ${step}`, hasQuorum || result === 'accepted' ? result : 'failed']);
    if (hasQuorum && !(size === 1 && step === 'add voter')) await cluster.write();
  }
  return results;
}

function everyCase(): string[] {
  const states = [1, 2, 3, 4, 5].flatMap((size) => Array.from({ length: size }, (_, stopped) => `${size}/${stopped}`));
  const cases = states.flatMap((state) => changes.map((change) => `${state} ${change}`));
  return cases.filter((name) => !name.endsWith('/0 remove stopped'));
}
